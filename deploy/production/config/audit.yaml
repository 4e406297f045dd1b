destinations:
  siem:
    type: syslog
    url: tls://siem.example.com:6514
    format: cef
  approvers:
    type: slack
    credential: slack-url
    console_url: https://a.example.com:7301

settings:
  retention: 7y
  capture: {level: arguments, retention: 90d}
