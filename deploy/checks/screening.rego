# An AuthZEN decision point for Open Policy Agent. It refuses payments to the accounts in
# blocked.json. Start it, and register its URL:
#
#   opa run --server --addr 127.0.0.1:8181 screening.rego blocked.json
#   tollbook check add screening --url http://127.0.0.1:8181/v0/data/screening/response
#
# Unlike /v1/data, /v0/data takes the request as `input` and returns the value without a wrapper.
package screening

default response := {"decision": false, "context": {"reason": "the account is missing or malformed"}}

response := {"decision": false, "context": {"reason": reason}} if {
	reason := data.blocked_accounts[account]
} else := {"decision": true} if {
	# Without the list, nothing can be screened.
	is_object(data.blocked_accounts)
	regex.match(`^[A-Z]{2}[0-9]{2}[A-Z0-9]{11,30}$`, account)
}

account := upper(regex.replace(input.resource.properties.arguments.iban, `[ -]`, ""))
