//! `kagami standby render`: all files that the nodes and the administrator need. It contacts no machine.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use clap::Args;
use cli_support::failure::Failure;
use cli_support::files::properties_text;
use cli_support::{output, site};
use common::process::storage::{DirectoryLock, StorageError};
use common::words::{self, quoted};
use serde_json::json;

use super::authentication::Contents;
use super::changes::{Action, Change, Files, Plan, RECORD, REPLACED};
use super::file::{Kubernetes, Standby};
use super::folder::{Folder, site_path};
use super::keys::{Keys, Renew, StoreAccess};
use super::mistakes::SECOND_FILE;
use super::nodes::{self, Node};
use super::{configs, helm, machines};

pub const OVERWRITE_HELP: &str = "Also replace files that were edited by hand, and save their old texts";

#[derive(Args)]
#[command(after_help = examples!("kagami standby render berlin.toml", "kagami standby render berlin.toml --renew --dry-run"))]
pub struct RenderArguments {
    /// The standby's file. The folder is written beside it, and has the standby's name.
    file: PathBuf,
    /// Make new certificates for all nodes, with the same CA.
    #[arg(long)]
    renew: bool,
    #[arg(long, help = OVERWRITE_HELP)]
    overwrite: bool,
    #[arg(long, help = cli_support::dry_run::HELP)]
    dry_run: bool,
}

pub fn run(arguments: &RenderArguments) -> Result<(), Failure> {
    let standby = Standby::read(&arguments.file)?;
    let (folder, nodes) = (Folder::new(&arguments.file, &standby, false), nodes::of(&standby));
    let inputs = Inputs::read(&standby)?;
    let _lock = (!arguments.dry_run).then(|| lock(&folder)).transpose()?;
    let is_first = !folder.path.join(RECORD).exists();
    let mut keys = Keys::open(&folder.path, if arguments.renew { Renew::All } else { Renew::None })?;
    let files = inputs.files(&standby, &folder, &nodes, &mut keys)?;
    let plan = plan(&folder, &nodes, &keys, files, arguments.overwrite)?;
    output::fields(
        json!({ "cluster": folder.cluster, "directory": folder.path.to_string_lossy(), "files": plan.changes }),
    );
    review(&folder, &plan)?;
    if plan.makes_new_cluster() {
        let (cluster, path) = (&folder.cluster, folder.path.display());
        println!(
            "This is a new cluster. If {cluster} exists already, replace {path}/keys with its keys, and render again."
        );
    }
    let count = plan.writes().count();
    let files = format!("{} for {}", words::count(count, "file"), folder.cluster);
    if arguments.dry_run {
        return cli_support::dry_run::done(
            &format!("The command would write {files}."),
            json!({ "changed": count }),
        );
    }
    write(&plan)?;
    if count == 0 {
        return output::done("Nothing to change.", json!({ "changed": 0 }));
    }
    output::done(&format!("Wrote {files}."), json!({ "changed": count }))?;
    if is_first {
        show_contents(&standby, &folder, &nodes)?;
    }
    show_next_steps(&standby, &folder, &arguments.file, is_first);
    Ok(())
}

/// What the files hold that the standby's file names.
pub struct Inputs(Vec<StoreAccess>, Contents);

impl Inputs {
    pub fn read(standby: &Standby) -> Result<Inputs, Failure> {
        Ok(Inputs(StoreAccess::read_all(standby)?, standby.authentication.read_files()?))
    }

    /// The files of the nodes, or those for Helm.
    pub fn files(
        &self,
        standby: &Standby,
        folder: &Folder,
        nodes: &[Node],
        keys: &mut Keys<'_>,
    ) -> Result<Files, Failure> {
        let files = match &standby.kubernetes {
            Some(kubernetes) => helm::files(standby, kubernetes, nodes, keys, &self.0, &self.1)?,
            None => machines::files(standby, nodes, keys, &self.0, &self.1)?,
        };
        if !keys.expiring.is_empty() {
            let (owners, next) =
                (words::some_of(&keys.expiring), output::next(format!("{} --renew", folder.command)));
            eprintln!(
                "warning: the certificates of {owners} expire within 30 days, or have expired. To renew them, run: {next}"
            );
        }
        Ok(files)
    }
}

/// Two first runs at once would mix their keys.
pub fn lock(folder: &Folder) -> Result<DirectoryLock, Failure> {
    let path = folder.path.display();
    let made = DirBuilder::new().recursive(true).mode(0o700).create(&folder.path);
    made.map_err(|error| Failure::refused(format!("cannot make the folder {path}: {error}")))?;
    DirectoryLock::acquire(&folder.path).map_err(|error| match error {
        StorageError::Locked(_) => Failure::refused(format!("another `{}` is using {path}", folder.command)),
        other => Failure::refused(other.to_string()),
    })
}

/// Adds the files for clients to those of the nodes.
pub fn plan(
    folder: &Folder,
    nodes: &[Node],
    keys: &Keys<'_>,
    mut files: Files,
    overwrite: bool,
) -> Result<Plan, Failure> {
    let client = configs::of_administrator(nodes, &keys.ca, &keys.password);
    let client = properties_text(&site::rendered_heading(&folder.cluster), &client);
    files.extend([
        (".gitignore".to_owned(), "# This folder holds private keys.\n*\n".to_owned()),
        ("ca.pem".to_owned(), keys.ca.clone()),
        ("admin.properties".to_owned(), client.clone()),
        (absolute(&site_path(&folder.cluster)?)?, client),
    ]);
    Plan::make(&folder.path, keys.new.clone(), files, overwrite)
}

/// Shows the changes, and refuses if an edit would be lost.
pub fn review(folder: &Folder, plan: &Plan) -> Result<(), Failure> {
    let is_first = !folder.path.join(RECORD).exists();
    plan.changes.iter().filter(|change| !is_first || change.action != Action::Create).for_each(show);

    let conflicts = Vec::from_iter(plan.changes.iter().filter(|change| change.action == Action::Conflict));
    if conflicts.is_empty() {
        return Ok(());
    }
    let (files, path) = (words::some_of(conflicts.iter().map(|change| &change.file)), folder.path.display());
    let problem = if plan.makes_new_cluster() {
        format!(
            "this would be a new cluster with new keys, but it would replace {files}. If {} exists already, put its \
             folder back at {path}, or choose another name",
            folder.cluster
        )
    } else {
        format!(
            "edits in {files} would be lost. To keep a key, put it into [broker] or [controller] of the standby's file. \
             If that file refuses the key, put it into {SECOND_FILE}"
        )
    };
    Err(Failure::refused(format!(
        "{problem}. Nothing was changed. With --overwrite, the command goes on, and saves the old texts in {path}/{REPLACED}"
    )))
}

pub fn write(plan: &Plan) -> Result<(), Failure> {
    if let Some(saved) = plan.carry_out()? {
        println!("The replaced files are saved in {}.", saved.display());
    }
    Ok(())
}

pub fn absolute(path: &Path) -> Result<String, Failure> {
    let whole = std::path::absolute(path).ok().and_then(|path| path.into_os_string().into_string().ok());
    whole.ok_or_else(|| Failure::usage(format!("{} has no absolute path in UTF-8", path.display())))
}

fn show(change: &Change) {
    let (action, remark) = match change.action {
        Action::Create => ("create", ""),
        Action::Update => ("update", ""),
        Action::Replace => ("replace", ""),
        Action::Keep => ("keep", " (edited by hand)"),
        Action::Conflict => ("conflict", ""),
        Action::Unused => ("unused", " (left in place)"),
    };
    println!("{action:<9}{}{remark}", change.file);
    change.lines.iter().for_each(|line| println!("{:<11}{line}", ""));
}

fn show_contents(standby: &Standby, folder: &Folder, nodes: &[Node]) -> Result<(), Failure> {
    let row =
        |name: &str, purpose: &str| vec![folder.path.join(name).display().to_string(), purpose.to_owned()];
    let mut rows = match standby.kubernetes {
        Some(_) => vec![row("helm", "the values and the Secrets for the chart")],
        None => Vec::from_iter(
            nodes.iter().map(|node| row(&node.name().to_string(), &format!("the node at {}", node.host))),
        ),
    };
    rows.extend([
        row("keys", "the CA's key, the master key and the password. Keep a copy outside both sites"),
        row("ca.pem", "the truststore for your applications"),
        row("admin.properties", "the administrator's client file"),
    ]);
    output::print_table(&["path", "content"], rows);
    println!("`--cluster {}` now reads {}.", folder.cluster, site_path(&folder.cluster)?.display());
    Ok(())
}

pub fn show_step(command: String) {
    println!("  {}", output::next(command));
}

pub fn show_helm_commands(kubernetes: &Kubernetes, folder: &Folder, is_first: bool, waits: bool) {
    let path = |name: &str| quoted(&folder.path.join(name).to_string_lossy());
    let (name, namespace) = (&folder.cluster, &kubernetes.namespace);
    println!("Next, with the path of the chart in place of CHART:");
    if is_first {
        show_step(format!("kubectl create namespace {namespace}"));
    }
    show_step(format!(
        "kubectl apply -f {} && helm upgrade --install {name} CHART --namespace {namespace} -f {}{}",
        path(helm::SECRETS),
        path(helm::VALUES),
        if waits { " --wait" } else { "" }
    ));
}

fn show_next_steps(standby: &Standby, folder: &Folder, file: &Path, is_first: bool) {
    let file = quoted(&file.to_string_lossy());
    if let Some(kubernetes) = &standby.kubernetes {
        show_helm_commands(kubernetes, folder, is_first, true);
    } else {
        println!("Next, install the files on the machines, which need the package, ssh and sudo:");
        show_step(format!("sh {}", quoted(&folder.path.join("install.sh").to_string_lossy())));
    }
    if is_first {
        println!("Then connect the standby to {}:", standby.source.name);
        show_step(format!("kagami standby connect {file}"));
    } else if standby.kubernetes.is_none() {
        println!(
            "That restarts no node. To install and restart in one step, run: kagami standby apply {file}"
        );
    }
}
