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
  # The console, to which notifications link.
  redirects:
    - https://a.example.com:7301/console/
    - https://b.example.com:7301/console/
    - https://c.example.com:7301/console/
  # The first rule that matches a user applies, and so does each additional one.
  roles:
    - {role: administrator, groups: [platform]}
    - {role: approver, groups: [security]}
    - {role: auditor, groups: [audit]}
    - {role: responder, groups: [on-call], additional: true}

scim:
  enabled: true

# Roles of programs. A duration counts from the first apply. Plans warn two weeks before the end.
roles:
  prometheus: {role: monitor, expires: 365d}
  backup: {role: backup, expires: 365d}
