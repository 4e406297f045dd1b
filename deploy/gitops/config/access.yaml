# yaml-language-server: $schema=tollbook.schema.json
grants:
  support-bot:
    server: payments
    policy: refunds
    owner: anna@example.com
    expires: 180d

# A duration counts from the first apply. Plans warn two weeks ahead; then set a date.
roles:
  anna@example.com: {role: administrator, expires: 365d}
  ben@example.com: {role: approver, expires: 365d}
  pipeline: {role: administrator, expires: 365d}
  pipeline-plan: {role: reader, expires: 365d}

settings:
  capture:
    level: arguments
    retention: 180d
