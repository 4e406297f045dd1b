apiVersion: v2
name: tollbook
description: MCP gateway with a tamper-evident audit log
type: application
version: 2.1.0
appVersion: 2.1.0
# The preStop sleep action is on by default from 1.30.
kubeVersion: ">=1.30.0-0"
keywords: [mcp, gateway, audit]
