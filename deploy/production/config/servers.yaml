servers:
  payments:
    url: https://payments.example.com/mcp
    headers:
      Authorization: Bearer {stored:payments}
    # The gateway connects to a private address only if it is in one of these networks.
    networks: [10.20.0.0/16]

policies:
  refunds:
    file: policies/refunds.json
