# yaml-language-server: $schema=tollbook.schema.json
servers:
  payments:
    url: https://payments.example.com/mcp
    headers:
      # Store the value once, with `tollbook credential set payments --from file:PATH`.
      Authorization: Bearer {stored:payments}

policies:
  refunds:
    file: policies/refunds.json
