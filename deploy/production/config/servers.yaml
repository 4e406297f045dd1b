servers:
  payments:
    url: https://payments.example.com/mcp
    headers:
      Authorization: Bearer {stored:payments}
    # With this list, the gateway connects only to addresses in it. Without it, any address works.
    networks: [10.20.0.0/16]

policies:
  refunds:
    file: policies/refunds.json
