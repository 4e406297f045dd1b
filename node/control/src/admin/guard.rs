//! Authentication and authorization for the admin API. A request needs a token or session with the
//! route's role, an allowed `Origin` if it has one, and an allowed `Host`.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody as _};
use axum::extract::{ConnectInfo, Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use futures_util::{TryStreamExt as _, stream};
use http::header::X_CONTENT_TYPE_OPTIONS;
use http::header::{AUTHORIZATION, CACHE_CONTROL, HOST, HeaderName, HeaderValue, ORIGIN};
use http::{HeaderMap, Method};

use tollbook_gate::token::{Token, TokenClass};
use tollbook_state::command::{Permission, Staff, StaffRole, TokenHash};

use super::problem::AdminRefusal;
use super::sessions::{self, Bearer};
use super::{Plane, respond, roles};

/// A page sends this header with what it asks by itself, which does not keep a session open.
const IN_BACKGROUND: &str = "tollbook-background";
/// How long a monitor's request waits to hear from a quorum.
const MONITOR_WAIT: Duration = Duration::from_secs(1);
/// Between two looks at whether the reader of a stream still has a role.
const STREAM_CHECK_EVERY: Duration = Duration::from_millis(250);

/// The actor of a request's changes: a person's name, or the public id of a directory's token.
#[derive(Clone, Debug)]
pub(super) struct Actor(pub(super) String);

/// Lets requests pass that carry an admin token, and notes whose.
pub(super) async fn admins_only(
    State(plane): State<Arc<Plane>>,
    mut request: Request,
    next: Next,
) -> Response {
    let identified = identify(&plane, request.method(), request.headers());
    let needed = roles::needed(request.method(), request.uri().path());
    let admitted = async {
        let (bearer, session) = identified?;
        Ok::<_, AdminRefusal>((authorize(&plane, &bearer, needed).await?, bearer, session))
    };
    let mut response = match admitted.await {
        Ok(((admin, staff), bearer, session)) => {
            request.extensions_mut().insert(admin);
            request.extensions_mut().insert(staff);
            request.extensions_mut().insert(bearer.clone());
            next.run(request)
                .await
                .map(|body| while_allowed(plane, &bearer, session, body))
        }
        Err(refused) => {
            let source = request
                .extensions()
                .get::<ConnectInfo<IpAddr>>()
                .map(|info| info.0);
            tracing::warn!(?source, error = %refused, "an admin request was rejected");
            refused.into_response()
        }
    };
    let headers = response.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// Cookies know no ports, so each console at one host needs a name of its own.
pub(super) fn cookie_name(headers: &HeaderMap) -> String {
    let host = once(headers, &HOST)
        .and_then(Result::ok)
        .unwrap_or_default();
    let port = host
        .rsplit(':')
        .next()
        .and_then(|port| port.parse::<u16>().ok());
    format!("__Host-console-{}", port.unwrap_or(0))
}

/// The token that a request rests on, and its session if it has one in place of a token.
fn identify(
    plane: &Plane,
    method: &Method,
    headers: &HeaderMap,
) -> Result<(Bearer, Option<TokenHash>), AdminRefusal> {
    check_names(plane, headers)?;
    let session = sessions::of_cookie(headers, &cookie_name(headers))
        .filter(|_| !headers.contains_key(AUTHORIZATION));
    let Some(session) = session else {
        return Ok((bearer_of(plane, &presented(headers)?)?, None));
    };
    check_own_page(method, headers)?;
    Ok((
        plane
            .console
            .sessions
            .find(session, !headers.contains_key(IN_BACKGROUND))?,
        Some(session),
    ))
}

pub(super) fn bearer_of(plane: &Plane, token: &Token) -> Result<Bearer, AdminRefusal> {
    if plane.admins.knows(token) {
        return Ok(Bearer::Directory(token.id_text().to_owned()));
    }
    // Strangers do not get as far as a question to the leader.
    let is_known = plane
        .replica
        .read(|state| state.staff().any(|staff| staff.token == token.hash()));
    is_known
        .then(|| Bearer::Person(token.hash()))
        .ok_or(AdminRefusal::TokenUnknown)
}

fn has_own_origin(headers: &HeaderMap) -> bool {
    let (Some(Ok(origin)), Some(Ok(host))) = (once(headers, &ORIGIN), once(headers, &HOST)) else {
        return false;
    };
    matches!(origin.strip_suffix(host), Some("http://" | "https://"))
}

/// A cookie counts only from our own page. `SameSite` does not keep out other ports of this host.
pub(super) fn check_own_page(method: &Method, headers: &HeaderMap) -> Result<(), AdminRefusal> {
    let is_near = headers
        .get("sec-fetch-site")
        .is_none_or(|site| site == "same-origin" || site == "none");
    let needs_origin = !method.is_safe() || headers.contains_key(ORIGIN);
    (is_near && (!needs_origin || has_own_origin(headers)))
        .then_some(())
        .ok_or(AdminRefusal::OriginForbidden)
}

/// A page in a browser on the operator's machine reaches a loopback listener too, under a name of
/// its own choice. It has no token, but need not get as far as being asked for one.
pub(super) fn check_names(plane: &Plane, headers: &HeaderMap) -> Result<(), AdminRefusal> {
    let host = once(headers, &HOST)
        .and_then(Result::ok)
        .ok_or(AdminRefusal::HostUnknown)?;
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        Some(_) | None => host,
    };
    let name = name.trim_matches(['[', ']']).to_ascii_lowercase();
    let names = plane.gate.door.names();
    let own = plane
        .identity
        .config
        .listen
        .admin
        .host()
        .trim_matches(['[', ']']);
    if !names.knows_name(&name) && !own.eq_ignore_ascii_case(&name) {
        return Err(AdminRefusal::HostUnknown);
    }
    match once(headers, &ORIGIN) {
        None => Ok(()),
        Some(_) if has_own_origin(headers) => Ok(()),
        Some(Ok(origin)) if names.origins.iter().any(|ours| ours == origin) => Ok(()),
        Some(_) => Err(AdminRefusal::OriginForbidden),
    }
}

fn presented(headers: &HeaderMap) -> Result<Token, AdminRefusal> {
    let value = once(headers, &AUTHORIZATION).ok_or(AdminRefusal::TokenMissing)?;
    let value = value.map_err(|_repeated| AdminRefusal::TokenMissing)?;
    let (scheme, token) = value.split_once(' ').ok_or(AdminRefusal::TokenMissing)?;
    if !scheme.eq_ignore_ascii_case("bearer") {
        return Err(AdminRefusal::TokenMissing);
    }
    // A token of the data plane ends here, before anything is looked up.
    Token::parse_as(TokenClass::Admin, token).map_err(AdminRefusal::TokenWrong)
}

/// Who asks. A directory's token is an administrator's, and no person's.
pub(super) async fn authorize(
    plane: &Plane,
    bearer: &Bearer,
    needed: Permission,
) -> Result<(Actor, Option<Staff>), AdminRefusal> {
    let token = match bearer {
        Bearer::Directory(id) => {
            return require(plane, None, needed).map(|()| (Actor(id.clone()), None));
        }
        Bearer::Person(token) => *token,
    };
    // The role may have ended at another node a moment ago. Metrics are needed most without a
    // quorum, so they do not depend on one.
    if needed == Permission::Monitor {
        drop(tokio::time::timeout(MONITOR_WAIT, respond::catch_up(plane)).await);
    } else {
        respond::catch_up(plane).await?;
    }
    let staff = holder(plane, token)?;
    require(plane, Some(&staff), needed)?;
    Ok((Actor(staff.person.clone()), Some(staff)))
}

/// The admin API's one permission check. Without `staff`, the request has a directory's token.
pub(super) fn require(
    plane: &Plane,
    staff: Option<&Staff>,
    needed: Permission,
) -> Result<(), AdminRefusal> {
    let role = staff.map_or(StaffRole::Administrator, |staff| staff.role);
    let has = role.name();
    if role.may(needed) || (plane.is_dev && role == StaffRole::Administrator) {
        Ok(())
    } else if needed == Permission::ReadPayloads {
        Err(AdminRefusal::NoAuditor { has })
    } else {
        let needed = needed.least_role().name();
        Err(AdminRefusal::Role { needed, has })
    }
}

/// The time that comparing hashes takes says nothing of a token.
fn holder(plane: &Plane, token: TokenHash) -> Result<Staff, AdminRefusal> {
    let staff = plane
        .replica
        .read(|state| state.staff().find(|staff| staff.token == token).cloned());
    let staff = staff.ok_or(AdminRefusal::RoleOver)?;
    (respond::now(plane) < staff.expires)
        .then_some(staff)
        .ok_or(AdminRefusal::TokenExpired)
}

/// Breaks a stream off when its reader's role or session ends.
fn while_allowed(
    plane: Arc<Plane>,
    bearer: &Bearer,
    session: Option<TokenHash>,
    body: Body,
) -> Body {
    let token = match bearer {
        Bearer::Directory(_) => None,
        Bearer::Person(token) => Some(*token),
    };
    if body.size_hint().exact().is_some() || token.or(session).is_none() {
        return body;
    }
    Body::from_stream(stream::try_unfold(
        (plane, body.into_data_stream()),
        move |(plane, mut pieces)| async move {
            loop {
                let next = tokio::time::timeout(STREAM_CHECK_EVERY, pieces.try_next()).await;
                if let Some(token) = token {
                    holder(&plane, token).map_err(axum::Error::new)?;
                }
                if let Some(session) = session {
                    plane
                        .console
                        .sessions
                        .find(session, false)
                        .map_err(axum::Error::new)?;
                }
                if let Ok(piece) = next {
                    return piece.map(|piece| piece.zip(Some((plane, pieces))));
                }
            }
        },
    ))
}

/// A header's text; an error where it stands twice or is no text: two readers could differ.
fn once<'h>(headers: &'h HeaderMap, name: &HeaderName) -> Option<Result<&'h str, ()>> {
    let mut values = headers.get_all(name).iter();
    let value = values.next()?;
    let text = value.to_str().map_err(|_| ());
    Some(if values.next().is_none() {
        text
    } else {
        Err(())
    })
}
