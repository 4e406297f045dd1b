#!/usr/bin/perl
# A stdio MCP server for a system that has nothing but perl-base. Its one tool reports whether the
# sandbox hides the node's admin token.
use strict;
use warnings;
$| = 1;

while (my $line = <STDIN>) {
    my ($id) = $line =~ /"id":\s*("[^"]*"|\d+)\s*,\s*"(?:method|jsonrpc|params)"/ or next;
    my $result = '"supportedVersions":["2026-07-28"],"capabilities":{"tools":{}}';
    if ($line =~ m{"tools/list"}) {
        $result = '"tools":[{"name":"create_refund","inputSchema":{"type":"object"}}]';
    } elsif ($line =~ m{"tools/call"}) {
        my $token = -e '/var/lib/tollbook/admin.token' ? 'visible' : 'hidden';
        $result = qq("content":[{"type":"text","text":"refunded; the token is $token"}]);
    }
    print qq({"jsonrpc":"2.0","id":$id,"result":{"resultType":"complete",$result}}\n);
}
