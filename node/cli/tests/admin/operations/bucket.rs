//! A bucket with Object Lock in memory, which a test can take down. It checks no signature.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use url::Url;

const LOCK: &str = "x-amz-object-lock-mode: COMPLIANCE\r\n\
                    x-amz-object-lock-retain-until-date: 2999-01-01T00:00:00Z\r\n";

type Objects = BTreeMap<String, Vec<u8>>;

/// Returns the URL without a path. While `is_down` is set, it denies every request.
pub(crate) fn serve(is_down: Arc<AtomicBool>) -> String {
    serve_with(move || is_down.load(Ordering::Relaxed))
}

/// Asks `is_down` before each request, so a test can also delay the response.
pub(crate) fn serve_with(is_down: impl Fn() -> bool + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let mut objects = Objects::new();
        for stream in listener.incoming().flatten() {
            answer(&stream, &mut objects, is_down());
        }
    });
    url
}

fn answer(mut stream: &TcpStream, objects: &mut Objects, is_down: bool) -> Option<()> {
    let mut reader = BufReader::new(stream);
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        reader.read_line(&mut head).ok().filter(|read| *read > 0)?;
    }
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    let mut sent = vec![0; length.map_or(0, |length| length.parse().unwrap())];
    reader.read_exact(&mut sent).ok()?;
    let mut words = head.split(' ');
    let method = words.next()?;
    let url = Url::parse(&format!("http://bucket{}", words.next()?)).ok()?;
    let query = BTreeMap::from_iter(url.query_pairs());
    let key = url.path().to_owned();
    let (status, body) = match method {
        _ if is_down => (403, b"<Error><Code>AccessDenied</Code></Error>".to_vec()),
        _ if query.contains_key("object-lock") => {
            (200, b"<Lock><ObjectLockEnabled>Enabled</ObjectLockEnabled></Lock>".to_vec())
        }
        _ if query.contains_key("versioning") => (200, b"<VersioningConfiguration/>".to_vec()),
        _ if query.contains_key("versions") => (200, list(objects, &key, &query["prefix"]).into()),
        "PUT" if objects.contains_key(&key) => (412, Vec::new()),
        "PUT" => (200, objects.insert(key, sent).unwrap_or_default()),
        "DELETE" => (200, objects.remove(&key).map(|_| Vec::new()).unwrap_or_default()),
        _ => objects.get(&key).map_or((404, Vec::new()), |bytes| (200, bytes.clone())),
    };
    let length = body.len();
    write!(stream, "HTTP/1.1 {status} -\r\nConnection: close\r\n{LOCK}").ok()?;
    write!(stream, "Content-Length: {length}\r\n\r\n").ok()?;
    stream.write_all(&body).ok()
}

fn list(objects: &Objects, bucket: &str, prefix: &str) -> String {
    let start = format!("{}/{prefix}", bucket.trim_end_matches('/'));
    let entry = |(key, bytes): (&String, &Vec<u8>)| {
        let rest = key.strip_prefix(&start)?;
        Some(match rest.split_once('/') {
            Some((folder, _)) => {
                format!("<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>")
            }
            None => format!(
                "<Version><Key>{prefix}{rest}</Key><VersionId>1</VersionId><Size>{}</Size>\
                 <LastModified>2026-01-01T00:00:00Z</LastModified></Version>",
                bytes.len()
            ),
        })
    };
    let entries = String::from_iter(BTreeSet::from_iter(objects.iter().filter_map(entry)));
    format!("<ListVersionsResult><IsTruncated>false</IsTruncated>{entries}</ListVersionsResult>")
}
