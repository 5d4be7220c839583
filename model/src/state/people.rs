//! Keeps the tokens in line with `Access.Users` and `Access.OIDC`. The log entry that removes a person also removes their tokens.

use super::State;
use super::context::Context;
use crate::access::{LoginRules, Owner, Role, Token, TokenId};
use crate::answer::{ObjectRefusal, Refusal};
use crate::event::Kind;
use crate::limits::MAX_OIDC_LOGINS;
use crate::objects::cluster::{Cluster, People, Person, User};
use crate::time::Timestamp;

/// The token's owner as the file has them now. `None` if the token has to end.
fn current_owner(token: &Token, owner: &Owner, people: &People, now: Timestamp) -> Option<Owner> {
    let rights = people.rights_of(&owner.person)?;
    let until = match &owner.person {
        Person::User(name) => people.users.get(name)?.expires,
        Person::Oidc(_) => owner.until,
    };
    let is_allowed = match &owner.rights {
        // Only the end of a login closes its open connections, which may use a right that is now gone.
        Some(earlier) => {
            rights.includes(earlier) && token.role == Role::from(&rights) && !token.login_rules.only_resizes
        }
        None => rights.is_admin() || token.role == Role::Viewer && token.login_rules.session.is_some(),
    };
    let current = Owner { rights: owner.rights.as_ref().map(|_| rights), until, ..owner.clone() };
    (is_allowed && !token.has_owner_expired(now) && until.is_none_or(|end| now < end)).then_some(current)
}

/// One sentence for each difference.
fn differences(old: &People, new: &People) -> Vec<String> {
    let removed = old.users.keys().filter(|name| !new.users.contains_key(*name));
    let mut sentences = Vec::from_iter(removed.map(|name| format!("user `{name}` was removed")));
    for (name, user) in new.users.iter().filter(|(name, user)| old.users.get(*name) != Some(user)) {
        let verb = if old.users.contains_key(name) { "changed" } else { "added" };
        sentences.push(format!("user `{name}` was {verb}: {}", user.rights));
    }
    if old.issuers != new.issuers {
        sentences.push("Access.OIDC was changed".to_owned());
    }
    sentences
}

impl State {
    /// The people of the stored cluster.
    pub fn people(&self) -> People {
        self.stored_cluster().map(|it| it.spec.read(Cluster::read).access.people).unwrap_or_default()
    }

    /// Whether `Access.Users` has this name. It parses the cluster only if the name occurs in it, because each request asks.
    pub fn has_user(&self, name: &str) -> bool {
        self.stored_cluster().is_some_and(|it| it.spec.document.as_json().contains(&format!("\"{name}\":")))
            && self.people().users.contains_key(name)
    }

    /// Call this after the cluster has changed. `old` are its earlier people.
    pub(super) fn follow_people(&mut self, context: &mut Context<'_>, old: &People) {
        let new = self.people();
        if new == *old {
            return;
        }
        for sentence in differences(old, &new) {
            context.emit(None, Kind::AccessChanged, sentence);
        }
        // The people who have lost a right or some time, and whose invitations therefore end.
        let mut reduced = Vec::new();
        for (id, token) in self.tokens.clone() {
            // A token that has a user's name from before that user was listed becomes theirs.
            let name = token.login_rules.name.clone().filter(|it| new.users.contains_key(it));
            let adopted = name.map(|it| Owner::of_login(Person::User(it)));
            let Some(owner) = token.login_rules.owner.as_ref().or(adopted.as_ref()) else { continue };
            match current_owner(&token, owner, &new, self.time) {
                Some(current) if token.login_rules.owner.as_ref() == Some(&current) => {}
                Some(current) => {
                    let login_rules = LoginRules { owner: Some(current), ..token.login_rules };
                    self.tokens.insert(id, Token { login_rules, ..token });
                }
                None => {
                    reduced.extend((token.role == Role::Admin).then(|| owner.person.name().to_owned()));
                    self.revoke_token(context, &id);
                }
            }
        }
        let has_lost = |(name, user): &(&String, &User)| {
            let keyless = User { ssh_keys: Vec::new(), ..User::clone(user) };
            !new.users.get(*name).is_some_and(|it| it.includes(&keyless))
        };
        reduced.extend(old.users.iter().filter(has_lost).map(|(name, _)| name.clone()));
        for (id, token) in self.tokens.clone() {
            let inviter = token.login_rules.owner.as_ref().and_then(|it| it.inviter.as_ref());
            if token.used.is_none() && inviter.is_some_and(|it| reduced.contains(it)) {
                self.revoke_token(context, &id);
            }
        }
    }

    /// Gives a new token its owner's current rights. The file may have changed since the request was checked.
    pub(super) fn bind_to_owner(&mut self, token: &mut Token) -> Result<(), Refusal> {
        let Some(owner) = &token.login_rules.owner else { return Ok(()) };
        let current = current_owner(token, owner, &self.people(), self.time).ok_or_else(|| {
            let name = owner.person.name();
            ObjectRefusal::Conflict.because(format!("the access of `{name}` has ended, or has another role"))
        })?;
        if current.rights.is_some() && matches!(current.person, Person::Oidc(_)) {
            self.make_room_for_login(current.person.name());
        }
        token.login_rules.owner = Some(current);
        Ok(())
    }

    /// Whoever has an ID token can log in again and again, which must not use up the cluster's tokens.
    fn make_room_for_login(&mut self, name: &str) {
        let is_own = |token: &Token| {
            token.personal_rights().is_some() && token.login_rules.name.as_deref() == Some(name)
        };
        let own = self.tokens.iter().filter(|(_, it)| is_own(it));
        let own: Vec<(Timestamp, TokenId)> = own.map(|(id, it)| (it.created, id.clone())).collect();
        if own.len() >= MAX_OIDC_LOGINS
            && let Some((_, oldest)) = own.iter().min()
        {
            self.remove_token(oldest);
        }
    }
}
