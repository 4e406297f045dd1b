policy test locks.json
