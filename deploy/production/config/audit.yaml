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
  # Seven years with their leap days, as long as `archive.lock_period`.
  retention: 2557d
  capture: {level: arguments, retention: 180d}
