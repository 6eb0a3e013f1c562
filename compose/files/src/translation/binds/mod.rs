//! Bind mounts of the project's own files and folders, which no node has.
//!
//! 1. `sources` collects the paths. `renamed` finds the volume that each one had, and refuses to
//!    leave data behind.
//! 2. `content` reads a path, and `decide` says what it is on the cluster.
//! 3. `files` sends it as configs and secrets, or `volumes` gives it a volume.
//! 4. `kinds` says which paths of a volume are code and which are data, `scan` lists their files,
//!    and `merges` compares those with the last list.
//!
//! `kept` stands in for the project's folder in an edit.

mod checkout;
mod choices;
mod compare;
mod content;
mod decide;
mod files;
mod guess;
mod kept;
mod kinds;
mod merges;
mod messages;
mod renamed;
mod scan;
mod sources;
mod volumes;

pub use self::{
    checkout::Checkout,
    choices::{shell_option, shell_word},
    content::Content,
    files::{access_in_container, allow_empty_payloads},
    guess::is_junk,
    merges::{FileMerge, MergeBase},
    messages::named,
};
use self::{choices::Choices, decide::Decision, sources::Sources};
use super::{ComposeProject, Context, draft::Draft, record::Earlier, report::Report};
use crate::{Objects, objects::Stack};

/// The mounted paths of a project, and all that their translation depends on.
struct Binds<'b, 't> {
    project: &'b ComposeProject,
    stack: &'b Stack<'b>,
    earlier: &'b Earlier,
    context: &'b Context,
    choices: Choices,
    sources: Sources<'t>,
}

/// Replaces the bind mounts of the project's paths.
pub fn translate(
    project: &ComposeProject,
    stack: &Stack,
    drafts: &mut [Draft],
    objects: &mut Objects,
    earlier: &Earlier,
    context: &Context,
    report: &mut Report,
) {
    let sources = sources::take(project, drafts, context);
    let choices = Choices::new(project, &sources, context, report);
    let mut binds = Binds { project, stack, earlier, context, choices, sources };
    if !binds.follow_renames(drafts, report) {
        // Any further advice would lead away from the data.
        return;
    }
    binds.decide_all();
    binds.place_all(report);

    let mut payloads = files::Payloads::default();
    for source in binds.sources.values() {
        kept::note(stack, source);
        if let (Decision::Files(content), None) = (&source.decision, &source.place) {
            payloads.mount(stack, source, content, drafts, report);
        }
        binds.mount_volumes(source, drafts);
        binds.explain(source, drafts, report);
    }
    payloads.add_to(stack, objects, report);

    report.merges = binds.plan_merges(report);
    messages::name_new_kinds(report);
    merges::label(&report.merges, drafts, context);
    objects.seeds = binds.seeds(report);
}
