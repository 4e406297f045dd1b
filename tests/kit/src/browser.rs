//! A minimal browser for signing in: cookies, redirects and the consent form.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use url::form_urlencoded;

use crate::http::{self, Message};

pub fn form(text: &str) -> Value {
    form_urlencoded::parse(text.as_bytes()).collect()
}

pub fn query(url: &str) -> Value {
    form(url.split_once('?').unwrap_or_default().1)
}

pub fn encoded(object: &Value) -> String {
    let pairs =
        object.as_object().unwrap().iter().map(|(name, value)| (name, value.as_str().unwrap()));
    form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
}

#[derive(Clone, Debug)]
pub struct Browser {
    user: String,
    /// The nodes' SSO listeners. Requests to the first are spread over all of them, round-robin.
    nodes: Vec<String>,
    requests: usize,
    pub cookies: BTreeMap<String, String>,
}

impl Browser {
    pub fn new(user: &str, nodes: &[String]) -> Self {
        Self { user: user.to_owned(), nodes: nodes.to_vec(), requests: 0, cookies: BTreeMap::new() }
    }

    pub fn send(&mut self, method: &str, url: &str, body: &str) -> Message {
        self.send_with(method, url, "", body)
    }

    /// `headers` consists of complete header lines.
    pub fn send_with(&mut self, method: &str, url: &str, headers: &str, body: &str) -> Message {
        self.requests += 1;
        let url = match url.strip_prefix(&self.nodes[0]) {
            Some(path) => self.nodes[self.requests % self.nodes.len()].clone() + path,
            None => url.to_owned(),
        };
        let cookies: Vec<_> =
            self.cookies.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let headers =
            format!("{headers}X-Person: {}\r\nCookie: {}\r\n", self.user, cookies.join("; "));
        let response = http::send(method, &url, &headers, body);
        for cookie in response.headers("set-cookie") {
            let (name, value) = cookie.split(';').next().unwrap().split_once('=').unwrap();
            assert!(name.len() + value.len() <= 4096, "browsers drop {name}");
            self.cookies.insert(name.to_owned(), value.to_owned());
        }
        self.cookies.retain(|_, value| !value.is_empty());
        response
    }

    /// Presses a button of a consent page.
    pub fn decide(&mut self, page: &Message, decision: &str) -> Message {
        let state = page.body.split_once(r#"name="state" value=""#).unwrap().1.split('"').next();
        let url = format!("{}/authorize", self.nodes[0]);
        self.send("POST", &url, &encoded(&json!({ "state": state, "decision": decision })))
    }

    /// Consents and follows redirects, until it gets a page or a redirect to a URL containing
    /// `end`.
    pub fn go(&mut self, url: &str, end: &str) -> Message {
        let mut response = self.send("GET", url, "");
        loop {
            let to = response.header("location").to_owned();
            response = match &*to {
                "" if response.body.contains("<form") => self.decide(&response, "continue"),
                _ if to.is_empty() || to.contains(end) => return response,
                _ => self.send("GET", &to, ""),
            };
        }
    }
}
