policy diff old.json same.json --calls readable.jsonl
