//! All that `connect` would change in both clusters, and how it shows that.

use std::collections::{BTreeMap, BTreeSet};

use cli_support::admin::metadata::topic_names_at;
use cli_support::failure::{Failure, and};
use cli_support::mirror::wish::Wish;
use cli_support::output;
use cli_support::session::Session;
use cli_support::stakes::{AtStake, Stakes};
use common::config::mirror::acls::SOURCE_ALLOWS_EVERYONE;
use common::config::mirror::users::{is_copied, is_excluded};
use common::words::{self, some_of};
use protocol::mirror::credentials::{ImportOutcome, StoredCredential};
use serde_json::{Value, json};

use super::account::{Account, require_administrator};
use super::acls::AclPlan;
use super::grants::{self, Coverage};
use super::standing::Standing;
use super::topics::{self, Doubt};
use super::{Task, strimzi};
use crate::mirror::apply;
use crate::mirror::apply::file::Entry;
use crate::standby::file::Grant;
use crate::standby::kafka::{Kafka, Settings, user_of};
use crate::user::{self, import};

pub type Row = [String; 3];

pub const THIS_MACHINE: &str = "this machine";
const COLUMNS: [&str; 3] = ["where", "action", "what"];
pub const OPEN_KAFKA: &str = "Kafka has allow.everyone.if.no.acl.found=true, so a first ACL on a resource would lock other \
    clients out. The mirror's user gets ACLs only on resources that have some. If your applications rely on that \
    setting, add it to [broker] in the file. Otherwise the standby is not ready while a copied topic has no ACL.";

pub struct Plan<'a> {
    task: &'a Task,
    pub standing: Standing,
    pub account: Account,
    pub acls: AclPlan,
    pub imports: Vec<StoredCredential>,
    /// The users among `imports` who have another credential at the standby.
    pub replaced: Vec<String>,
    /// Some users of Kafka may be unable to authenticate at the standby, even after the steps.
    pub leaves_users: bool,
    /// By mirror, without the retired ones.
    configs: BTreeMap<String, Settings>,
    of_mirrors: Vec<(&'static str, String)>,
    pub notes: Vec<String>,
}

impl<'a> Plan<'a> {
    /// Without `here`, the standby is not installed yet.
    pub async fn make(
        task: &'a Task,
        standing: Standing,
        mut here: Option<&mut Session>,
        kafka: &mut Kafka,
    ) -> Result<Plan<'a>, Failure> {
        // This comes first, so that the mirror's password goes to no other cluster.
        let mut is_known_source = false;
        for (name, mirror) in
            standing.mirrors.iter().filter(|(name, _)| task.standby.mirrors.contains_key(*name))
        {
            let known = mirror.source_id.as_deref();
            if known.is_some() && known != kafka.metadata.cluster_id.as_deref() {
                return Err(Failure::refused(format!(
                    "mirror {name} copies from another cluster than the one that the administrator's file leads to. \
                     Nothing was changed. Correct `admin` in [source]"
                )));
            }
            is_known_source |= known.is_some();
        }
        let account = Box::pin(Account::plan(task, kafka, is_known_source)).await?;
        // Somebody may have locked the mirror out on purpose.
        if let Some(mirror) = standing.moved.first().filter(|_| !account.works()) {
            let (user, file) = (task.standby.mirror_user(), words::quoted(&account.path.to_string_lossy()));
            let (problem, verb) = match account.replaces_password {
                true => (
                    format!("the command does not change the password of {user}"),
                    "change it with `kagami user alter`",
                ),
                false => (
                    format!("Kafka lacks the user {user}, and the command creates none"),
                    "create it with `kagami user create`",
                ),
            };
            return Err(Failure::refused(format!(
                "{problem} after a failover. Nothing was changed. For the way back, {verb}, write its client file to \
                 {file}, and run: kagami mirror alter --cluster {} {} --mirror-config {file}",
                task.cluster,
                words::flag("--mirror", mirror),
            )));
        }
        let mut configs = BTreeMap::new();
        for (name, entry) in task.standby.mirrors.iter().filter(|(name, _)| !standing.is_retired(name)) {
            configs.insert(name.clone(), entry.wish_with(name, account.settings.clone())?.configs);
        }
        let (acls, imports, replaced, leaves_users, of_mirrors, notes) = Default::default();
        let mut plan = Plan {
            task,
            standing,
            account,
            acls,
            imports,
            replaced,
            leaves_users,
            configs,
            of_mirrors,
            notes,
        };
        Box::pin(plan.add_acls(here.as_deref_mut(), kafka)).await?;
        plan.add_kafka_user(kafka).await;
        if plan.standing.moved.is_empty() {
            Box::pin(plan.add_users(here.as_deref_mut(), kafka)).await?;
        }
        Box::pin(plan.add_mirrors(here, kafka)).await?;
        if task.is_trial && plan.standing.mirrors.is_empty() {
            plan.notes.push(
                "The trial copies all records of these topics to this machine, without a throttle."
                    .to_owned(),
            );
        }
        Ok(plan)
    }

    async fn add_acls(&mut self, here: Option<&mut Session>, kafka: &mut Kafka) -> Result<(), Failure> {
        let source = &self.task.standby.source;
        if source.allow.is_empty() {
            return Ok(());
        }
        let advice = "Nothing was changed. Use the administrator's client file, or set allow = [] and grant the permissions yourself";
        let Some(existing) = kafka.acls().await.map_err(|why| and(why, advice))? else {
            self.notes
                .push(format!("{} has no authorizer, so `allow` does not limit the mirror.", source.name));
            return Ok(());
        };
        let Some(user) = &self.account.user else {
            self.notes.push("The mirror connects without credentials. It gets no ACL, because every such client would get it too.".to_owned());
            return Ok(());
        };
        let (principal, coverage) = (format!("User:{user}"), self.coverage(here, kafka).await?);
        if !coverage.inexact.is_empty() {
            self.notes.push(format!(
                "An ACL cannot express {}, so only the topics that match now get permissions. Repeat this command \
                 when Kafka has a new one.",
                some_of(&coverage.inexact)
            ));
        }
        let mut grant = coverage.wanted(&principal, &source.allow, kafka.is_kagami());
        let denials = some_of(grants::denials(&grant, &existing));
        if !denials.is_empty() {
            self.notes
                .push(format!("These ACLs of {} override a part of the grants: {denials}.", source.name));
        }
        let revoke = grants::surplus(&principal, &grant, &existing, kafka.is_kagami());
        grant.retain(|acl, _| !existing.contains(acl));
        // A cluster that will be thrown away must not be able to stop production.
        if self.task.is_trial && grant.values().any(|purpose| *purpose != Grant::Copy) {
            grant.retain(|_, purpose| *purpose == Grant::Copy);
            self.notes.push(
                "A trial is granted only `copy`. The rest of `allow` waits for the real standby.".to_owned(),
            );
        }
        if self.task.is_trial {
            self.notes.push(
                "The trial's status may warn that Kafka cannot be fenced. That is expected: do not grant \
                 ALTER_CONFIGS for a trial."
                    .to_owned(),
            );
        }
        self.acls = AclPlan { existing, grant, revoke, ..AclPlan::default() };
        if self.account.works() {
            self.acls
                .protect_other_clients(kafka, &mut self.account.site.session(self.task.timeout)?)
                .await?;
            self.notes.extend(self.acls.is_open.then(|| OPEN_KAFKA.to_owned()));
        }
        if let Some(why) = self.why_acls_stay().filter(|_| !self.acls.revoke.is_empty()) {
            let kept = some_of(grants::describe(&std::mem::take(&mut self.acls.revoke)));
            self.notes.push(format!(
                "{principal} keeps permissions that the file does not allow, because {why}: {kept}."
            ));
        }
        if self.acls.grant.values().any(|grant| *grant == Grant::Padding) {
            self.notes.push(
                "ALTER on the cluster also lets the mirror's user change Kafka's ACLs and users.".to_owned(),
            );
        }
        if !self.acls.grant.is_empty() || !self.acls.revoke.is_empty() {
            require_administrator(kafka).await?;
        }
        Ok(())
    }

    async fn add_kafka_user(&mut self, kafka: &Kafka) {
        let Some(user) = &self.account.user else { return };
        let AclPlan { existing, grant, revoke, .. } = &self.acls;
        if (self.account.works() && grant.is_empty() && revoke.is_empty()) || !kafka.is_of_strimzi().await {
            return;
        }
        let principal = format!("User:{user}");
        let kept = existing.iter().filter(|acl| *acl.principal == *principal && !revoke.contains(*acl));
        let password_file = self.account.is_generated.then_some(self.account.path.as_path());
        self.notes.push(strimzi::note(user, password_file, &Vec::from_iter(kept.chain(grant.keys()))));
    }

    async fn coverage(&self, here: Option<&mut Session>, kafka: &Kafka) -> Result<Coverage, Failure> {
        // A failback creates the topics that production has made here.
        let made_here = match here {
            Some(here) if !self.standing.moved.is_empty() => topic_names_at(here).await?,
            _ => Vec::new(),
        };
        let topics = kafka.topic_names().chain(made_here.iter().map(String::as_str)).collect();
        let mut coverage = Coverage::default();
        for (mirror, configs) in &self.configs {
            coverage.add_mirror(mirror, configs, &topics);
        }
        // A mirror goes on copying a topic that the file no longer names.
        for mirror in self.configs.keys().filter_map(|name| self.standing.mirrors.get(name)) {
            mirror.topics.iter().for_each(|topic| coverage.add_topic(topic));
        }
        Ok(coverage)
    }

    fn why_acls_stay(&self) -> Option<&'static str> {
        let standby = &self.task.standby;
        let reasons = [
            (!self.standing.moved.is_empty(), "the way back may need them"),
            (standby.source.user.is_some(), "a user that you have named may have other uses"),
            (self.task.is_trial, "the trial shares this user with the real standby"),
            (
                self.standing.mirrors.keys().any(|name| !standby.mirrors.contains_key(name)),
                "a mirror that the file does not name may need them",
            ),
        ];
        reasons.into_iter().find_map(|(holds, why)| holds.then_some(why))
    }

    async fn add_users(&mut self, here: Option<&mut Session>, kafka: &mut Kafka) -> Result<(), Failure> {
        let (cluster, source) = (&self.task.cluster, &self.task.standby.source.name);
        let is_needed = |user: &str| {
            !self.configs.values().all(|configs| is_excluded(configs, user) || is_copied(configs, user))
        };
        let administrator = user_of(&kafka.settings);
        let is_wanted = |user: &str| {
            is_needed(user) && ![administrator.as_deref(), self.account.user.as_deref()].contains(&Some(user))
        };
        let mut offered =
            Vec::from_iter(self.task.credentials.iter().filter(|it| is_wanted(&it.user)).cloned());
        let at_kafka = kafka.users().await;
        if let Some(at_kafka) = at_kafka.as_ref().ok().filter(|_| self.task.metadata_copy.is_some()) {
            // An old copy of the files must not bring back a user that Kafka has deleted.
            offered.retain(|it| at_kafka.contains(it.user.as_str()));
        }
        let Some(here) = here else {
            self.imports = offered;
            return Ok(());
        };
        let outcomes = import::send(here, &[], &offered, true).await?;
        let added = BTreeSet::from_iter(outcomes.with(&[ImportOutcome::Added]));
        // A super user is `Privileged`, and so never among these.
        let differing = BTreeSet::from_iter(outcomes.with(&[ImportOutcome::Exists]));
        let (names, flags) = (some_of(&differing), here.site().flags());
        match &self.task.metadata_copy {
            _ if differing.is_empty() => {}
            // A password gets a new salt in each run, so it never equals the stored credential.
            None => self.notes.push(format!(
                "{cluster} has these users already, and their passwords are not compared: {names}. To change one, use \
                 `kagami user alter`."
            )),
            Some(directory) if self.standing.has_writable_topic => {
                let allowed = Vec::from_iter(differing.iter().map(|user| words::flag("--allow-user", user)));
                self.leaves_users = true;
                self.notes.push(format!(
                    "{cluster} keeps its other credentials for {names}, because a topic has failed over. To take \
                     Kafka's, run: kagami user import {flags} {} {}",
                    words::flag("--kafka-metadata", &directory.to_string_lossy()),
                    allowed.join(" ")
                ));
            }
            Some(_) => {
                self.replaced = differing.iter().map(|user| (*user).to_owned()).collect();
                self.notes.push(format!(
                    "Kafka's metadata has other credentials than {cluster} for {names}. An old copy of the metadata \
                     would bring back old passwords."
                ));
            }
        }
        let sent = BTreeSet::from_iter(added.iter().copied().chain(self.replaced.iter().map(String::as_str)));
        self.imports = offered.iter().filter(|it| sent.contains(it.user.as_str())).cloned().collect();
        let skipped =
            BTreeSet::from_iter(outcomes.with(&[ImportOutcome::Privileged, ImportOutcome::Refused]));
        if !skipped.is_empty() {
            self.leaves_users = true;
            self.notes.push(format!(
                "These users are skipped, because they are super users of {cluster}, or it refuses their credentials: \
                 {}. Set their passwords with `kagami user create` or `kagami user alter`.",
                some_of(&skipped)
            ));
        }
        let present = user::names(here).await?;
        let is_at_kafka = |user: &str| at_kafka.as_ref().is_ok_and(|users| users.contains(user));
        if let Some(user) = administrator
            .as_deref()
            .filter(|user| is_needed(user) && is_at_kafka(user) && !present.contains(*user))
        {
            self.notes.push(format!("The command never imports Kafka's administrator, {user}. If applications use it, run `kagami user import`."));
        }
        let is_missing =
            |user: &&String| is_wanted(user) && !present.contains(*user) && !added.contains(user.as_str());
        let remedy = match self.task.metadata_copy {
            Some(_) => "The copy of Kafka's metadata may be too old, so make a new one",
            None => {
                "Kafka does not reveal passwords, so add --kafka-metadata DIRECTORY or --add-scram-file FILE"
            }
        };
        match at_kafka.map(|users| some_of(users.iter().filter(is_missing))) {
            _ if self.task.standby.is_backup() => {}
            Ok(missing) if missing.is_empty() => {}
            Ok(missing) => {
                self.leaves_users = true;
                self.notes.push(format!(
                    "{cluster} lacks these users of {source}: {missing}. It is not ready while it lacks one who may \
                     use a copied topic. {remedy}. List the users that no application needs in mirror.users.exclude."
                ));
            }
            Err(why) => self.notes.push(format!("The users of {source} are not known: {why}.")),
        }
        Ok(())
    }

    async fn add_mirrors(&mut self, mut here: Option<&mut Session>, kafka: &Kafka) -> Result<(), Failure> {
        for (name, entry) in
            self.task.standby.mirrors.iter().filter(|(name, _)| !self.standing.moved.contains(*name))
        {
            let mut wish = entry.wish_with(name, self.account.settings.clone())?;
            if here.is_some() {
                self.add_what_kafka_hides(&mut wish);
            }
            let doubts = topics::doubts(&wish, &self.configs, &self.standing, &kafka.topic_names().collect());
            let steps = match &mut here {
                Some(here) if self.standing.mirrors.contains_key(name) => apply::preview(here, wish).await?,
                _ => creation(&wish, entry),
            };
            for doubt in doubts {
                match doubt {
                    // A repeated command that leaves the mirror alone must not fail.
                    Doubt::Mistake(why) if !steps.is_empty() && !self.task.overrides.force => {
                        return Err(Failure::refused(format!(
                            "{why}. Nothing was changed. Correct `topics` in the file, or add --force"
                        )));
                    }
                    Doubt::Mistake(why) | Doubt::Note(why) => self.notes.push(format!("{why}.")),
                }
            }
            self.of_mirrors.extend(steps);
        }
        Ok(())
    }

    /// The readiness check needs what only this command can find out about Kafka. A value in the file wins.
    pub fn add_what_kafka_hides(&self, wish: &mut Wish) {
        let AclPlan { is_open, is_closed, .. } = self.acls;
        if is_open || is_closed {
            wish.configs.entry(SOURCE_ALLOWS_EVERYONE.to_owned()).or_insert_with(|| is_open.to_string());
        }
    }

    pub fn changes_mirrors(&self) -> bool {
        !self.of_mirrors.is_empty()
    }

    /// In the order of `COLUMNS`, and in the order in which they happen.
    pub fn steps(&self) -> Vec<Row> {
        let (cluster, source) = (&self.task.cluster, &self.task.standby.source.name);
        let user = self.account.user.as_deref().unwrap_or_default();
        let mut steps = Vec::new();
        let mut step =
            |place: &str, action: &str, what: String| steps.push([place.to_owned(), action.to_owned(), what]);
        for path in &self.account.to_write {
            step(THIS_MACHINE, "write", path.display().to_string());
        }
        if self.account.replaces_password {
            step(source, "replace", format!("the password of user {user}"));
        } else if let Some((hash, _)) = &self.account.to_create {
            step(source, "create", format!("user {user} ({})", hash.mechanism()));
        }
        for purpose in BTreeSet::from_iter(self.acls.grant.values()) {
            let acls =
                self.acls.grant.iter().filter(|(_, grant)| *grant == purpose).map(|(acl, _)| acl.clone());
            for text in grants::describe(&Vec::from_iter(acls)) {
                step(source, "grant", format!("{user}: {text} ({})", purpose.word()));
            }
        }
        for text in grants::describe(&self.acls.revoke) {
            step(source, "revoke", format!("{user}: {text}"));
        }
        for name in BTreeSet::from_iter(self.imports.iter().map(|it| it.user.as_str())) {
            match self.replaced.iter().any(|user| user == name) {
                true => step(cluster, "replace", format!("the password of user {}", words::quoted(name))),
                false => step(cluster, "import", format!("user {}", words::quoted(name))),
            }
        }
        for (action, what) in &self.of_mirrors {
            step(cluster, action, what.clone());
        }
        steps
    }

    pub fn print(&self) {
        show(&self.steps(), &self.notes);
    }
}

/// For people and for programs.
pub fn show(steps: &[Row], notes: &[String]) {
    if !steps.is_empty() {
        output::print_table(&COLUMNS, steps.iter().map(|step| step.to_vec()).collect());
    }
    notes.iter().for_each(|note| println!("Note: {note}"));
    output::fields(as_value(steps, notes));
}

pub fn as_value(steps: &[Row], notes: &[String]) -> Value {
    let steps = steps.iter().map(|step| COLUMNS.into_iter().zip(step.clone()).collect::<Value>());
    json!({ "steps": steps.collect::<Value>(), "notes": notes })
}

fn creation(wish: &Wish, entry: &Entry) -> Vec<(&'static str, String)> {
    let name = &wish.mirror;
    let topics = if wish.patterns.is_empty() {
        String::new()
    } else {
        format!(" for the topics {}", some_of(&wish.patterns))
    };
    let mut steps = vec![("create", format!("mirror {name}{topics}"))];
    let is_chosen = |key: &str| entry.config.contains_key(key) || key == SOURCE_ALLOWS_EVERYONE;
    let own = wish.configs.iter().filter(|(key, _)| is_chosen(key));
    steps.extend(own.map(|(key, value)| ("set", format!("config {key}={value} of mirror {name}"))));
    steps
}

impl AtStake for Plan<'_> {
    fn stakes(&self) -> Stakes {
        let mut stakes = Stakes::default();
        for [place, action, what] in self.steps() {
            stakes.fact(format!("the command would now {action} {what} at {place}"));
        }
        stakes
    }
}
