//! An S3 bucket as the archive's store. `rusty-s3` signs the requests.
//!
//! The client blocks, so that neither TLS nor a slow bucket uses a thread that serves calls. No
//! object is near S3's limit for one request, so there are no multipart uploads to clean up.

mod listing;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use base64ct::{Base64, Encoding as _};
use http::{HeaderMap, Method, Request, StatusCode};
use md5::{Digest as _, Md5};
use rustls_pki_types::CertificateDer;
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use url::Url;
use zeroize::Zeroizing;

use tollbook_archive::{
    ArchiveError, ObjectContent, ObjectFault, ObjectStore, ObjectVersion, StoreUse,
};
use tollbook_base::clock::Clock;

use self::listing::{BucketListing, text_of};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest time that the bucket may take to respond, or to send or accept more bytes.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(15);
/// The timeout of a whole request, and the validity of its signature.
const REQUEST_TIMEOUT: Duration = Duration::from_mins(10);
/// The pauses before the retries of a request that failed temporarily.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(1)];
/// A page of 1,000 versions with the longest keys is smaller.
const XML_BYTES_MAX: u64 = 4 << 20;
/// The most entries of one listing.
const LISTED_MAX: usize = 2_000_000;

/// Returns the present `ACCESS_KEY_ID:SECRET_ACCESS_KEY`, or why it cannot be read.
pub type BucketCredentials = Arc<dyn Fn() -> Result<Zeroizing<Vec<u8>>, String> + Send + Sync>;

/// What all buckets of a node share.
#[derive(Clone)]
pub struct BucketAccess {
    pub region: String,
    pub credentials: BucketCredentials,
    /// CAs to trust in addition to the system's.
    pub extra_cas: Vec<CertificateDer<'static>>,
    pub clock: Clock,
}

impl fmt::Debug for BucketAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BucketAccess({})", self.region)
    }
}

/// The objects under one prefix of a bucket.
#[derive(Debug)]
pub struct BucketStore {
    agent: ureq::Agent,
    bucket: Bucket,
    /// Empty, or ends with `/`.
    prefix: String,
    access: BucketAccess,
}

#[derive(Default)]
struct BucketRequest<'a> {
    method: Method,
    /// Empty for the bucket itself.
    key: String,
    query: Vec<(&'static str, String)>,
    headers: Vec<(&'static str, String)>,
    body: &'a [u8],
    /// The limit on the response, if it is an object.
    bytes_max: Option<u64>,
}

struct BucketResponse {
    status: StatusCode,
    headers: HeaderMap,
    body: Vec<u8>,
}

/// Splits `https://HOST/BUCKET[/PREFIX]` into the endpoint, the bucket's name and the prefix.
#[must_use]
pub fn split_bucket_url(text: &str) -> Option<(Url, String, String)> {
    let mut url = Url::parse(text).ok()?;
    let is_local = match url.host()? {
        url::Host::Domain(name) => name == "localhost",
        url::Host::Ipv4(address) => address.is_loopback(),
        url::Host::Ipv6(address) => address.is_loopback(),
    };
    let is_confidential = url.scheme() == "https" || (url.scheme() == "http" && is_local);
    let has_more = !url.username().is_empty()
        || url.password().or_else(|| url.query()).is_some()
        || url.fragment().is_some();
    let path = format!("{}/", url.path().trim_matches('/'));
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_./".contains(c);
    let (name, prefix) = path.split_once('/')?;
    url.set_path("/");
    (is_confidential && !has_more && !name.is_empty() && path.chars().all(is_plain))
        .then(|| (url, name.to_owned(), prefix.to_owned()))
}

impl BucketStore {
    /// Makes no request.
    pub fn new(url: &str, access: BucketAccess) -> Result<Self, ArchiveError> {
        let invalid = || ArchiveError::Store("the bucket's URL is not valid".to_owned());
        let (endpoint, name, prefix) = split_bucket_url(url).ok_or_else(invalid)?;
        let mut cas = access.extra_cas.clone();
        if endpoint.scheme() == "https" {
            cas.extend(rustls_native_certs::load_native_certs().certs);
        }
        let cas = cas.iter().map(|ca| Certificate::from_der(ca).to_owned());
        let tls = TlsConfig::builder()
            .root_certs(RootCerts::Specific(Arc::new(cas.collect())))
            .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let config = ureq::Agent::config_builder()
            .tls_config(tls.build())
            .proxy(None)
            .max_redirects(0)
            .http_status_as_error(false)
            .user_agent("tollbook")
            .timeout_connect(Some(CONNECT_TIMEOUT))
            .timeout_per_read(Some(SILENCE_TIMEOUT))
            .timeout_per_write(Some(SILENCE_TIMEOUT))
            .timeout_global(Some(REQUEST_TIMEOUT));
        let bucket = Bucket::new(endpoint, UrlStyle::Path, name, access.region.clone());
        Ok(Self {
            agent: config.build().new_agent(),
            bucket: bucket.map_err(|_| invalid())?,
            prefix,
            access,
        })
    }

    fn error(&self, what: &str) -> ArchiveError {
        ArchiveError::Store(format!("bucket `{}` {what}", self.bucket.name()))
    }

    fn credentials(&self) -> Result<Credentials, ArchiveError> {
        let value = (self.access.credentials)().map_err(ArchiveError::Store)?;
        let pair = str::from_utf8(&value).ok().and_then(|it| it.split_once(':'));
        let wanted = "`archive.credentials` must refer to `ACCESS_KEY_ID:SECRET_ACCESS_KEY`";
        let (id, secret) = pair.ok_or_else(|| ArchiveError::Store(wanted.to_owned()))?;
        Ok(Credentials::new(id.trim(), secret.trim()))
    }

    fn signed_url(&self, request: &BucketRequest<'_>, credentials: &Credentials) -> Url {
        fn sign<'a>(mut action: impl S3Action<'a>, request: &'a BucketRequest<'a>) -> Url {
            for (name, value) in &request.query {
                action.query_mut().insert(*name, value.as_str());
            }
            for (name, value) in &request.headers {
                action.headers_mut().insert(*name, value.as_str());
            }
            action.sign(REQUEST_TIMEOUT)
        }
        let (bucket, credentials, key) = (&self.bucket, Some(credentials), &request.key);
        if request.method == Method::PUT {
            sign(bucket.put_object(credentials, key), request)
        } else if request.method == Method::DELETE {
            sign(bucket.delete_object(credentials, key), request)
        } else {
            sign(bucket.get_object(credentials, key), request)
        }
    }

    /// Sends a request, and repeats it after the failures that S3 documents as temporary.
    fn send(&self, request: &BucketRequest<'_>) -> Result<BucketResponse, ArchiveError> {
        let (credentials, mut pauses) = (self.credentials()?, RETRY_PAUSES.into_iter());
        loop {
            let sent = self.send_once(request, &self.signed_url(request, &credentials));
            let is_temporary = match &sent {
                Ok(response) => {
                    matches!(response.status.as_u16(), 408 | 409 | 429 | 500 | 502..=504)
                }
                Err(error) => matches!(error, ureq::Error::Io(_) | ureq::Error::Protocol(_)),
            };
            match pauses.next().filter(|_| is_temporary) {
                Some(pause) => std::thread::sleep(pause),
                None => return sent.map_err(|error| self.not_reached(request, &error)),
            }
        }
    }

    fn send_once(
        &self,
        request: &BucketRequest<'_>,
        url: &Url,
    ) -> Result<BucketResponse, ureq::Error> {
        let mut builder = Request::builder().method(&request.method).uri(url.as_str());
        for (name, value) in &request.headers {
            builder = builder.header(*name, value);
        }
        let response = match request.method == Method::PUT {
            true => self.agent.run(builder.body(request.body)?)?,
            false => self.agent.run(builder.body(())?)?,
        };
        let (head, body) = response.into_parts();
        let bytes_max = request.bytes_max.filter(|_| head.status.is_success());
        let body = body.into_with_config().limit(bytes_max.unwrap_or(XML_BYTES_MAX) + 1);
        Ok(BucketResponse { status: head.status, headers: head.headers, body: body.read_to_vec()? })
    }

    fn not_reached(&self, request: &BucketRequest<'_>, error: &ureq::Error) -> ArchiveError {
        if matches!(error, ureq::Error::BodyExceedsLimit(_)) && request.bytes_max.is_some() {
            return ObjectFault::TooLarge.of(&request.key).into();
        }
        // The other messages do not repeat the signed URL.
        let why = match matches!(error, ureq::Error::BadUri(_)) {
            true => "its URL is not valid".to_owned(),
            false => error.to_string(),
        };
        let advice = match why.contains("certificate") {
            true => "set `upstream.ca_file` to its CA",
            false => "check its URL and the network",
        };
        self.error(&format!("cannot be reached: {why}; {advice}"))
    }

    /// The response, if it is a success. An error shows S3's code, but not the message, which can
    /// repeat the request.
    fn accepted(
        &self,
        response: BucketResponse,
        operation: &str,
    ) -> Result<BucketResponse, ArchiveError> {
        if response.status.is_success() {
            return Ok(response);
        }
        let mut code = text_of(&response.body, "Code").unwrap_or_default();
        code.retain(|c| c.is_ascii_alphanumeric());
        code.truncate(64);
        let advice = match (&*code, response.status.as_u16()) {
            ("NoSuchBucket", _) => "create it, or correct its URL",
            ("InvalidAccessKeyId" | "SignatureDoesNotMatch", _) => "check `archive.credentials`",
            ("RequestTimeTooSkewed", _) => "synchronise this machine's clock",
            ("AuthorizationQueryParametersError", _) | (_, 300..=399) => {
                "check `archive.region`, and use that region's endpoint"
            }
            (_, 401 | 403) => "check the permissions of `archive.credentials`, and the clock",
            (_, 507) => "it is full",
            _ => "check its free space, quota and log",
        };
        let status = response.status.as_u16();
        Err(self.error(&format!("refused {operation} with {status} `{code}`; {advice}")))
    }

    fn list(&self, prefix: &str) -> Result<BucketListing, ArchiveError> {
        let (mut all, mut markers) = (BucketListing::default(), Vec::new());
        loop {
            let mut query = vec![
                ("versions", String::new()),
                ("delimiter", "/".to_owned()),
                ("prefix", format!("{}{prefix}", self.prefix)),
            ];
            query.extend(markers.iter().cloned());
            let response = self.send(&BucketRequest { query, ..BucketRequest::default() })?;
            let body = self.accepted(response, "ListObjectVersions")?.body;
            let listed = all.len();
            let next = all.add_page(&body, &self.prefix);
            let next = next.ok_or_else(|| self.error("sent a listing that cannot be read"))?;
            if next.is_empty() {
                return Ok(all);
            }
            if all.len() > LISTED_MAX || (all.len() == listed && next == markers) {
                return Err(self.error("sent a listing that does not end"));
            }
            markers = next;
        }
    }

    fn of_version(&self, method: Method, object: &ObjectVersion) -> BucketRequest<'static> {
        BucketRequest {
            method,
            key: format!("{}{}", self.prefix, object.key),
            query: Vec::from_iter(object.id.clone().map(|id| ("versionId", id))),
            ..BucketRequest::default()
        }
    }

    fn lock_headers(&self, period: Duration) -> Result<[(&'static str, String); 2], ArchiveError> {
        let seconds = (self.access.clock.wall().0 / 1_000_000).saturating_add(period.as_secs() + 1);
        let until =
            i64::try_from(seconds).ok().and_then(|it| jiff::Timestamp::from_second(it).ok());
        let until = until.ok_or_else(|| self.error("cannot lock objects for so long"))?;
        Ok([
            ("x-amz-object-lock-mode", "COMPLIANCE".to_owned()),
            ("x-amz-object-lock-retain-until-date", until.to_string()),
        ])
    }
}

impl ObjectStore for BucketStore {
    fn check(&self, purpose: StoreUse) -> Result<(), ArchiveError> {
        let (resource, operation, field) = match purpose {
            StoreUse::WriteOnce => {
                ("object-lock", "GetObjectLockConfiguration", "ObjectLockEnabled")
            }
            StoreUse::Erasable => ("versioning", "GetBucketVersioning", "Status"),
        };
        let query = vec![(resource, String::new())];
        let response = self.send(&BucketRequest { query, ..BucketRequest::default() })?;
        let code = text_of(&response.body, "Code");
        let is_enabled = code.as_deref() != Some("ObjectLockConfigurationNotFoundError")
            && text_of(&self.accepted(response, operation)?.body, field).as_deref()
                == Some("Enabled");
        match (purpose, is_enabled) {
            (StoreUse::WriteOnce, false) => Err(self.error(
                "has no Object Lock, so its objects could be deleted; enable Object Lock, or use \
                 another bucket for `archive.url`",
            )),
            (StoreUse::Erasable, true) => Err(self.error(
                "has versioning, so erased keys could remain in it; use a bucket without \
                 versioning for `archive.keys_url`",
            )),
            (StoreUse::WriteOnce, true) | (StoreUse::Erasable, false) => Ok(()),
        }
    }

    fn create(
        &self,
        key: &str,
        bytes: &[u8],
        lock: Option<Duration>,
    ) -> Result<bool, ArchiveError> {
        // Object Lock requires a checksum, and every S3-compatible store knows this one.
        let mut headers = vec![
            ("content-md5", Base64::encode_string(&Md5::digest(bytes))),
            ("if-none-match", "*".to_owned()),
        ];
        if let Some(period) = lock {
            headers.extend(self.lock_headers(period)?);
        }
        let response = self.send(&BucketRequest {
            method: Method::PUT,
            key: format!("{}{key}", self.prefix),
            headers,
            body: bytes,
            ..BucketRequest::default()
        })?;
        if response.status == StatusCode::PRECONDITION_FAILED {
            return Ok(false);
        }
        self.accepted(response, "PutObject").map(|_| true)
    }

    fn read(&self, object: &ObjectVersion, bytes_max: u64) -> Result<ObjectContent, ArchiveError> {
        let mut request = self.of_version(Method::GET, object);
        request.bytes_max = Some(bytes_max);
        let response = self.send(&request)?;
        if response.status == StatusCode::NOT_FOUND {
            return Err(ObjectFault::Missing.of(&object.key).into());
        }
        let response = self.accepted(response, "GetObject")?;
        let mode = response.headers.get("x-amz-object-lock-mode");
        Ok(ObjectContent {
            lacks_lock: mode.is_none_or(|mode| mode != "COMPLIANCE"),
            bytes: response.body,
        })
    }

    fn versions(&self, prefix: &str) -> Result<Vec<ObjectVersion>, ArchiveError> {
        let mut versions = self.list(prefix)?.versions;
        // The sort is stable, so each key's newest version stays first.
        versions.sort_by(|a, b| a.key.cmp(&b.key));
        Ok(versions)
    }

    fn folders(&self, folder: &str) -> Result<Vec<String>, ArchiveError> {
        let folders = self.list(folder)?.folders;
        let name = |path: &String| Some(path.strip_prefix(folder)?.strip_suffix('/')?.to_owned());
        Ok(folders.iter().filter_map(name).collect())
    }

    fn delete(&self, object: &ObjectVersion) -> Result<bool, ArchiveError> {
        let response = self.send(&self.of_version(Method::DELETE, object))?;
        match response.status {
            // S3 refuses to delete a locked version with 403, and MinIO with 400.
            StatusCode::FORBIDDEN | StatusCode::BAD_REQUEST => Ok(false),
            StatusCode::NOT_FOUND => Ok(true),
            _ => self.accepted(response, "DeleteObject").map(|_| true),
        }
    }
}
