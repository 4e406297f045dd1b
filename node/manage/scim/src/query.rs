//! Reads users and groups: filters, pages, and the choice of attributes.

use serde_json::{Value, json};

use tollbook_base::times::time;
use tollbook_raft::Replica;
use tollbook_state::command::{Micros, ScimId, ScimUser};
use tollbook_state::{State, limits};

use crate::error::{ScimError, ScimResult};
use crate::filter::ScimFilter;
use crate::schema::ScimResourceKind::{Group, User};
use crate::schema::{ScimObject, ScimPath, ScimResourceKind, field, items};
use crate::users;

/// Resources in one page.
pub(crate) const PAGE_MAX: usize = 200;
/// Members of all groups in one page.
const PAGE_MEMBERS_MAX: usize = 2 * limits::SCIM_USERS;
/// Names in `attributes` or `excludedAttributes`.
const ATTRIBUTE_NAMES_MAX: usize = 64;

/// The parameters of a URL, or the body of a search request.
#[derive(Debug)]
pub(crate) struct ScimQuery {
    filter: Option<String>,
    start: usize,
    count: usize,
    attributes: Vec<String>,
    excluded: Vec<String>,
}

/// Reads each resource under a lock of its own, so that no search delays a Raft entry.
#[derive(Clone, Debug)]
pub(crate) struct ScimReader {
    pub(crate) replica: Replica,
    /// The public URL of the service.
    pub(crate) url: String,
}

impl ScimQuery {
    pub(crate) fn parse(given: &ScimObject) -> ScimResult<Self> {
        let number = |name: &str, default: usize| {
            let value = field(given, name)?;
            let number = value.as_i64().or_else(|| value.as_str()?.parse().ok());
            match number {
                Some(number) => Ok(usize::try_from(number).unwrap_or(0)),
                None if value.is_null() => Ok(default),
                None => Err(ScimError::value(format!("`{name}` must be an integer"))),
            }
        };
        let names = |name: &str| {
            let texts = items(field(given, name)?).iter().filter_map(Value::as_str);
            let names = texts.flat_map(|text| text.split(',')).map(str::trim);
            let names = names.filter(|name| !name.is_empty()).map(str::to_owned);
            let names = Vec::from_iter(names.take(ATTRIBUTE_NAMES_MAX + 1));
            if names.len() > ATTRIBUTE_NAMES_MAX {
                let detail = format!("`{name}` has at most {ATTRIBUTE_NAMES_MAX} names");
                return Err(ScimError::value(detail));
            }
            Ok(names)
        };
        let filter = field(given, "filter")?;
        if !filter.is_null() && !filter.is_string() {
            return Err(ScimError::bad("invalidFilter", "`filter` must be a string"));
        }
        Ok(Self {
            filter: filter.as_str().map(str::to_owned),
            start: number("startIndex", 1)?.max(1),
            count: number("count", PAGE_MAX)?.min(PAGE_MAX),
            attributes: names("attributes")?,
            excluded: names("excludedAttributes")?,
        })
    }

    pub(crate) fn names_attributes(&self) -> bool {
        !self.attributes.is_empty()
    }

    /// Whether the response has this attribute, or this sub-attribute of it.
    fn shows(&self, kind: ScimResourceKind, name: &str, sub: Option<&str>) -> bool {
        let subs = |names: &[String]| {
            let paths = names.iter().filter_map(|it| kind.resolve(it).ok()?);
            let paths = paths.filter(|path| path.attribute.name == name);
            Vec::from_iter(paths.map(|path: ScimPath| path.sub.map(|sub| sub.name)))
        };
        let is_named = |named: &Option<&str>| named.is_none() || sub.is_none() || *named == sub;
        let is_wanted = self.attributes.is_empty() || subs(&self.attributes).iter().any(is_named);
        let is_excluded = |named: &Option<&str>| named.is_none() || *named == sub;
        matches!(name, "id" | "schemas")
            || (is_wanted && !subs(&self.excluded).iter().any(is_excluded))
    }

    fn project(&self, kind: ScimResourceKind, resource: &mut ScimObject) {
        resource.retain(|name, _| self.shows(kind, name, None));
        for (name, value) in resource {
            let path = kind.resolve(name).ok().flatten();
            let parts = path.into_iter().flat_map(|path| path.attribute.parts());
            for part in parts.filter(|part| !self.shows(kind, name, Some(part.name))) {
                remove_part(value, part.name);
            }
        }
    }
}

fn remove_part(value: &mut Value, name: &str) {
    if let Value::Array(values) = value {
        values.iter_mut().for_each(|one| remove_part(one, name));
    } else if let Value::Object(object) = value {
        object.remove(name);
    }
}

impl ScimReader {
    pub(crate) fn location(&self, kind: ScimResourceKind, id: ScimId) -> String {
        format!("{}/{}s/{id}", self.url, kind.name())
    }

    pub(crate) fn one(
        &self,
        kind: ScimResourceKind,
        id: ScimId,
        query: &ScimQuery,
    ) -> Option<Value> {
        let no_members = (!query.shows(kind, "members", None)).then_some(&[][..]);
        let mut resource = self.resource(kind, id, no_members)?;
        query.project(kind, &mut resource);
        Some(resource.into())
    }

    /// One page of the matching resources, ordered by kind and then by their time of creation.
    pub(crate) fn list(&self, kinds: &[ScimResourceKind], query: &ScimQuery) -> ScimResult<Value> {
        let mut found = Vec::new();
        let mut errors = Vec::new();
        for kind in kinds.iter().copied() {
            let filter = query.filter.as_deref();
            match filter.map(|it| ScimFilter::parse(kind, it)).transpose() {
                Ok(filter) => {
                    let ids = self.matching(kind, filter.as_ref());
                    found.extend(ids.into_iter().map(|id| (kind, id)));
                }
                Err(error) => errors.push(error),
            }
        }
        // In a search of all kinds, a filter may name the attributes of only one.
        let fits_none = errors.len() == kinds.len();
        if let Some(error) = errors.into_iter().next()
            && fits_none
        {
            return Err(error);
        }
        let mut page = Vec::new();
        let mut members = 0;
        for (kind, id) in found.iter().skip(query.start - 1).take(query.count) {
            let resource = self.one(*kind, *id, query);
            let listed = resource.as_ref().and_then(|it| it.get("members"));
            members += listed.map_or(0, |listed| items(listed).len());
            if members > PAGE_MEMBERS_MAX {
                let detail = "these groups have too many members for one page; lower `count`, or \
                              add `excludedAttributes=members`";
                return Err(ScimError::bad("tooMany", detail));
            }
            page.extend(resource);
        }
        Ok(list_response(&page, found.len(), query.start))
    }

    fn matching(&self, kind: ScimResourceKind, filter: Option<&ScimFilter>) -> Vec<ScimId> {
        let mut ids = candidates(&self.replica.copy(), kind, filter);
        if let Some(filter) = filter {
            let members = filter.named_members();
            ids.retain(|id| {
                let resource = self.resource(kind, *id, members.as_deref());
                resource.is_some_and(|resource| filter.matches(&resource.into()))
            });
        }
        ids
    }

    /// A resource with all attributes. A group lists only the members among `only`, if given.
    fn resource(
        &self,
        kind: ScimResourceKind,
        id: ScimId,
        only: Option<&[&str]>,
    ) -> Option<ScimObject> {
        let (mut resource, created, modified) = match kind {
            User => {
                let user = self.replica.read(|state| state.scim.user(id).cloned())?;
                (users::attributes(&user.profile), user.created, user.modified)
            }
            Group => self.group(id, only)?,
        };
        let meta = json!({
            "resourceType": kind.name(),
            "created": time(created),
            "lastModified": time(modified),
            "location": self.location(kind, id),
        });
        resource.insert("schemas".into(), json!([kind.urn()]));
        resource.insert("id".into(), id.to_string().into());
        resource.insert("meta".into(), meta);
        Some(resource)
    }

    fn group(&self, id: ScimId, only: Option<&[&str]>) -> Option<(ScimObject, Micros, Micros)> {
        let (group, members) = self.replica.read_copy(|state| {
            let members: Vec<ScimId> = match only {
                Some(only) => {
                    let users = only.iter().filter_map(|text| ScimId::parse(text));
                    users.filter(|it| state.scim.is_member(id, *it)).collect()
                }
                None => state.scim.members_of(id).collect(),
            };
            Some((state.scim.group(id)?.clone(), members))
        })?;
        let member = |user: &ScimId| {
            let id = user.to_string();
            let location = self.location(User, *user);
            json!({ "value": id, "$ref": location, "type": "User" })
        };
        let mut resource = ScimObject::new();
        resource.insert("displayName".into(), group.display_name.into());
        if let Some(external_id) = group.external_id {
            resource.insert("externalId".into(), external_id.into());
        }
        resource.insert("members".into(), members.iter().map(member).collect());
        Some((resource, group.created, group.modified))
    }
}

/// The resources that can match, from an index if the filter requires an indexed value.
fn candidates(state: &State, kind: ScimResourceKind, filter: Option<&ScimFilter>) -> Vec<ScimId> {
    let required = |name| filter.and_then(|filter| filter.required(name));
    if let Some(id) = required("id") {
        Vec::from_iter(ScimId::parse(id))
    } else if let Some(external_id) = required("externalId") {
        state.scim.with_external_id(external_id)
    } else if let Some(name) = required("userName") {
        Vec::from_iter(state.scim.user_for(name).map(|user| user.id))
    } else if let Some(name) = required("displayName")
        && kind == Group
    {
        Vec::from_iter(state.scim.group_named(name).map(|group| group.id))
    } else if kind == Group {
        state.scim.groups().map(|group| group.id).collect()
    } else {
        let id = |user: &ScimUser| (!user.is_deleted).then_some(user.id);
        state.scim.users().filter_map(id).collect()
    }
}

pub(crate) fn list_response(page: &[Value], total: usize, start: usize) -> Value {
    json!({
        "schemas": ["urn:ietf:params:scim:api:messages:2.0:ListResponse"],
        "totalResults": total,
        "startIndex": start,
        "itemsPerPage": page.len(),
        "Resources": page,
    })
}
