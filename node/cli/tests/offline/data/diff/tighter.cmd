policy diff old.json tighter.json --calls readable.jsonl
