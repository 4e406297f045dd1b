sso:
  version: "1"
  provider:
    issuer: https://login.example.com
    client_id: tollbook
    client_secret: stored:sso
    # The claim that names the user. Users must not be able to change it.
    owner: email
    groups: groups
    # Needed only if the provider has a private address.
    networks: [10.20.0.0/16]
  grants:
    - {server: payments, policy: refunds, groups: [support]}
  # The first rule that matches a user applies.
  roles:
    - {role: administrator, groups: [platform]}
    - {role: approver, groups: [security]}
    - {role: responder, groups: [on-call]}
    - {role: auditor, groups: [audit]}

scim:
  enabled: true

# Roles of programs. A duration counts from the first apply. Plans warn two weeks before the end.
roles:
  prometheus: {role: monitor, expires: 365d}
  backup: {role: backup, expires: 365d}
