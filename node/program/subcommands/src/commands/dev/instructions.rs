//! What `tollbook dev` prints once the user's own servers are set up.

use tollbook_api::Server;

use crate::commands::out;
use crate::dev_home::{client_configuration, shell_word};

/// What clients and commands need to reach the servers.
pub(super) struct DevAccess<'a> {
    pub(super) token: &'a str,
    /// The URL of the listener for MCP clients.
    pub(super) base_url: &'a str,
    pub(super) console: &'a str,
}

pub(super) fn instructions(servers: &[Server], access: &DevAccess<'_>) -> String {
    let DevAccess { token, base_url, console } = access;
    let (name, endpoint, details) = match servers {
        [only] => (&*only.name, out::server_endpoint(only), sandbox_lines(only)),
        several => {
            let details = several.iter().map(|server| match &server.url {
                Some(url) => format!("server     {}, at {url}\n\n", server.name),
                None => format!("server     {}\n{}", server.name, sandbox_lines(server)),
            });
            ("tollbook", format!("{base_url}/mcp/"), details.collect())
        }
    };
    let names = Vec::from_iter(servers.iter().map(|server| format!("`{}`", server.name)));
    format!(
        "\nDEV MODE: not for production. A gateway in front of {names}.\n\n\
         {details}\
         endpoint   {endpoint}\n\
         token      {token}\n\
         console    {console}\n\n\
         {clients}\n\
         Without a client, list the tools and call one in another terminal\n  \
         tollbook call\n  tollbook call TOOL NAME=VALUE\n\n",
        names = names.join(", "),
        clients = client_configuration(name, &endpoint, token),
    )
}

/// What a stdio server can read, write and reach.
pub(super) fn sandbox_lines(server: &Server) -> String {
    let Some(stdio) = &server.stdio else {
        return String::new();
    };
    let listed = |first: &str, paths: &[String]| {
        let paths = paths.iter().map(|path| shell_word(path));
        Vec::from_iter([first.to_owned()].into_iter().chain(paths)).join(", ")
    };
    let sandbox = &server.sandbox;
    let reads = match sandbox.read_limit() {
        Some(paths) => {
            let paths = Vec::from_iter(sandbox.directory.iter().chain(paths).cloned());
            format!("{} (add to it with --read DIR)", listed("its code, what it writes", &paths))
        }
        None => "every file that you can, except the gateway's".to_owned(),
    };
    let public = "public hosts, which are recorded";
    let mut reaches = match sandbox.host_limit() {
        None => "any host, and this machine's services".to_owned(),
        Some([]) if sandbox.observe => public.to_owned(),
        Some([]) => "no host".to_owned(),
        Some(hosts) if sandbox.observe => format!("{}, {public}", hosts.join(", ")),
        Some(hosts) => hosts.join(", "),
    };
    if sandbox.unix_sockets {
        reaches.push_str(", and Unix sockets");
    }
    if sandbox.host_limit().is_some() {
        reaches.push_str(" (change it with --network HOST)");
    }
    let command = Vec::from_iter(stdio.command.iter().map(|word| shell_word(word))).join(" ");
    let names = Vec::from_iter(stdio.environment.iter().map(|variable| variable.name.clone()));
    format!(
        "runs       {command}\nvariables  {}\nreads      {reads}\n\
         writes     {} (add to it with --write DIR)\nreaches    {reaches}\n\n",
        listed("PATH, HOME", &names),
        listed("its own home", &stdio.writes),
    )
}
