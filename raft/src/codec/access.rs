//! Roles, tokens and certificate authorities, to protobuf and back.

use std::sync::Arc;

use model::access::{
    Authorities, Authority, BadToken, Login, LoginRules, Owner, Role, Rotation, Seat, Secret, Session, Token,
    TokenId,
};
use model::command::NewToken;
use model::objects::cluster::{OidcIdentity, Person, Rights, UserRole};
use model::{Generation, GroupId, InstanceId, LogIndex, Millis, Timestamp};

use super::Corrupt;
use super::report::{from_slot, slot};
use crate::proto as pb;

fn role(role: Role) -> pb::Role {
    match role {
        Role::Viewer => pb::Role::Viewer,
        Role::Operator => pb::Role::Operator,
        Role::Admin => pb::Role::Admin,
        Role::Manager => pb::Role::Manager,
    }
}

fn from_role(number: i32) -> Result<Role, Corrupt> {
    match pb::Role::try_from(number) {
        Ok(pb::Role::Viewer) => Ok(Role::Viewer),
        Ok(pb::Role::Operator) => Ok(Role::Operator),
        Ok(pb::Role::Admin) => Ok(Role::Admin),
        Ok(pb::Role::Manager) => Ok(Role::Manager),
        Err(odd) => Err(Corrupt(odd.to_string())),
    }
}

pub(super) fn authority(it: &Authority) -> pb::Authority {
    pb::Authority { certificate: it.certificate.to_vec().into(), key: it.key.expose().to_vec().into() }
}

pub(super) fn from_authority(it: pb::Authority) -> Authority {
    Authority { certificate: Arc::from(&it.certificate[..]), key: Secret::new(&it.key[..]) }
}

pub(super) fn rotate(next: &Authority, bridge: &Arc<[u8]>) -> pb::Rotate {
    pb::Rotate { next: Some(authority(next)), bridge: bridge.to_vec().into() }
}

pub(super) fn from_rotate(it: pb::Rotate) -> Result<(Authority, Arc<[u8]>), Corrupt> {
    let next = from_authority(it.next.ok_or_else(|| Corrupt::missing("next"))?);
    Ok((next, Arc::from(&it.bridge[..])))
}

pub(super) fn authorities(it: &Authorities) -> pb::Authorities {
    use pb::authorities::Rotation as Wire;
    pb::Authorities {
        signing: Some(authority(&it.signing)),
        rotation: match &it.rotation {
            Rotation::None => None,
            Rotation::Announced { next, bridge } => Some(Wire::Announced(rotate(next, bridge))),
            Rotation::Retiring { certificate, bridge } => Some(Wire::Retiring(pb::Retiring {
                certificate: certificate.to_vec().into(),
                bridge: bridge.to_vec().into(),
            })),
        },
        changed: it.changed.0,
    }
}

pub(super) fn from_authorities(it: pb::Authorities) -> Result<Authorities, Corrupt> {
    use pb::authorities::Rotation as Wire;
    Ok(Authorities {
        signing: from_authority(it.signing.ok_or_else(|| Corrupt::missing("signing"))?),
        rotation: match it.rotation {
            None => Rotation::None,
            Some(Wire::Announced(it)) => {
                let (next, bridge) = from_rotate(it)?;
                Rotation::Announced { next, bridge }
            }
            Some(Wire::Retiring(it)) => Rotation::Retiring {
                certificate: Arc::from(&it.certificate[..]),
                bridge: Arc::from(&it.bridge[..]),
            },
        },
        changed: LogIndex(it.changed),
    })
}

pub(super) fn new_token(it: &NewToken) -> pb::CreateToken {
    pb::CreateToken {
        id: it.id.as_str().to_owned(),
        role: role(it.role).into(),
        lasts_ms: it.lasts.map(|span| span.0),
        once: it.once,
        instance: it.instance.as_ref().map(InstanceId::to_string),
        replaces: it.replaces.as_ref().map(|id| id.as_str().to_owned()),
        seat: it.seat.as_ref().map(seat),
        login_name: it.login_rules.name.clone(),
        login_lifetime_ms: it.login_rules.lifetime.map(|span| span.0),
        only_resizes: it.login_rules.only_resizes,
        session: it.login_rules.session.as_ref().map(session),
        owner: it.login_rules.owner.as_ref().map(owner),
    }
}

pub(super) fn from_new_token(it: pb::CreateToken) -> Result<NewToken, Corrupt> {
    Ok(NewToken {
        id: TokenId::new(it.id),
        role: from_role(it.role)?,
        lasts: it.lasts_ms.map(Millis),
        once: it.once,
        instance: it.instance.map(InstanceId::from),
        replaces: it.replaces.map(TokenId::new),
        seat: it.seat.map(from_seat).transpose()?,
        login_rules: LoginRules {
            name: it.login_name,
            lifetime: it.login_lifetime_ms.map(Millis),
            only_resizes: it.only_resizes,
            session: it.session.map(from_session),
            owner: it.owner.map(from_owner).transpose()?,
        },
    })
}

fn owner(it: &Owner) -> pb::TokenOwner {
    use pb::token_owner as wire;
    let oidc = match it.person.clone() {
        Person::User(_) => None,
        Person::Oidc(OidcIdentity { issuer, client_id, subject, groups, .. }) => {
            Some(wire::Oidc { issuer, client_id, subject, groups })
        }
    };
    let namespace = |(name, role): (&String, &UserRole)| wire::Namespace {
        name: name.clone(),
        role: role.as_str().to_owned(),
    };
    pb::TokenOwner {
        name: it.person.name().to_owned(),
        oidc,
        rights: it.rights.as_ref().map(|rights| wire::Rights {
            role: rights.role.map(|role| role.as_str().to_owned()),
            namespaces: rights.namespaces.iter().map(namespace).collect(),
        }),
        until: it.until.map(|at| at.0),
        inviter: it.inviter.clone(),
    }
}

fn from_owner(it: pb::TokenOwner) -> Result<Owner, Corrupt> {
    let person = match it.oidc {
        None => Person::User(it.name),
        Some(pb::token_owner::Oidc { issuer, client_id, subject, groups }) => {
            Person::Oidc(OidcIdentity { name: it.name, issuer, client_id, subject, groups })
        }
    };
    let rights = it.rights.map(from_rights).transpose()?;
    Ok(Owner { person, rights, until: it.until.map(Timestamp), inviter: it.inviter })
}

fn from_rights(it: pb::token_owner::Rights) -> Result<Rights, Corrupt> {
    let role =
        |name: String| UserRole::named(&name).ok_or_else(|| Corrupt(format!("the role `{name}` is unknown")));
    let namespaces = it.namespaces.into_iter().map(|it| Ok((it.name, role(it.role)?)));
    Ok(Rights {
        role: it.role.map(role).transpose()?,
        namespaces: namespaces.collect::<Result<_, Corrupt>>()?,
    })
}

fn session(it: &Session) -> pb::Session {
    pb::Session { parent: it.parent.as_ref().map(|id| id.as_str().to_owned()) }
}

fn from_session(it: pb::Session) -> Session {
    Session { parent: it.parent.map(TokenId::new) }
}

pub(super) fn seat(it: &Seat) -> pb::Seat {
    pb::Seat { group: it.group.to_string(), slot: Some(slot(&it.slot)), generation: it.generation.0 }
}

pub(super) fn from_seat(it: pb::Seat) -> Result<Seat, Corrupt> {
    Ok(Seat {
        group: GroupId::new(it.group),
        slot: from_slot(it.slot)?,
        generation: Generation(it.generation),
    })
}

pub(super) fn token(id: &TokenId, it: &Token) -> pb::Token {
    pb::Token {
        id: id.as_str().to_owned(),
        role: role(it.role).into(),
        created: it.created.0,
        by: it.by.clone(),
        expires: it.expires.map(|at| at.0),
        once: it.once,
        used: it.used.clone(),
        logins: it
            .logins
            .iter()
            .map(|it| pb::StoredLogin { name: it.name.clone(), key: it.key.clone(), at: it.at.0 })
            .collect(),
        instance: it.instance.as_ref().map(InstanceId::to_string),
        seat: it.seat.as_ref().map(seat),
        login_name: it.login_rules.name.clone(),
        login_lifetime_ms: it.login_rules.lifetime.map(|span| span.0),
        only_resizes: it.login_rules.only_resizes,
        session: it.login_rules.session.as_ref().map(session),
        owner: it.login_rules.owner.as_ref().map(owner),
    }
}

pub(super) fn from_token(it: pb::Token) -> Result<(TokenId, Token), Corrupt> {
    let token = Token {
        role: from_role(it.role)?,
        created: Timestamp(it.created),
        by: it.by,
        expires: it.expires.map(Timestamp),
        once: it.once,
        used: it.used,
        logins: it
            .logins
            .into_iter()
            .map(|it| Login { name: it.name, key: it.key, at: Timestamp(it.at) })
            .collect(),
        instance: it.instance.map(InstanceId::from),
        seat: it.seat.map(from_seat).transpose()?,
        login_rules: LoginRules {
            name: it.login_name,
            lifetime: it.login_lifetime_ms.map(Millis),
            only_resizes: it.only_resizes,
            session: it.session.map(from_session),
            owner: it.owner.map(from_owner).transpose()?,
        },
    };
    Ok((TokenId::new(it.id), token))
}

pub(super) fn bad_token(why: &BadToken) -> pb::BadToken {
    use pb::bad_token::Why;
    pb::BadToken {
        why: Some(match why {
            BadToken::Unknown => Why::Unknown(pb::Blank {}),
            BadToken::Expired => Why::Expired(pb::Blank {}),
            BadToken::Used => Why::Used(pb::Blank {}),
            BadToken::OtherRole(it) => Why::OtherRole(role(*it).into()),
            BadToken::OtherInstance => Why::OtherInstance(pb::Blank {}),
            BadToken::Early => Why::Early(pb::Blank {}),
            BadToken::Gone => Why::Gone(pb::Blank {}),
        }),
    }
}

pub(super) fn from_bad_token(it: pb::BadToken) -> Result<BadToken, Corrupt> {
    use pb::bad_token::Why;
    Ok(match it.why.ok_or_else(|| Corrupt::missing("why"))? {
        Why::Unknown(_) => BadToken::Unknown,
        Why::Expired(_) => BadToken::Expired,
        Why::Used(_) => BadToken::Used,
        Why::OtherRole(it) => BadToken::OtherRole(from_role(it)?),
        Why::OtherInstance(_) => BadToken::OtherInstance,
        Why::Early(_) => BadToken::Early,
        Why::Gone(_) => BadToken::Gone,
    })
}
