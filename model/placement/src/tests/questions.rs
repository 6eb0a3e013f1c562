//! The steps of a question, and their stored form.

use skep_objects::task::{label, status_error};

use super::*;

#[tokio::test]
async fn the_stored_form_is_that_of_version_0_5() {
    for (question, name, skipped, status) in [
        (Question::Paths, "skep.path-check", "unchecked", "host paths, which are being checked"),
        (Question::Volumes, "skep.data-check", "skipped", "volumes, whose data is being checked"),
    ] {
        for (is_checked, result) in [(true, "checked"), (false, skipped)] {
            let task = &mut Case::new("", "").await.task;
            question.ask(task, node("a"), at(1));
            assert_eq!(label(task, name), Some("a"));
            assert_eq!(status_error(task), format!("waiting for its {status}"));
            assert_eq!(question.open(task), Some(node("a")));

            question.answer(task, node("a"), is_checked, at(7));
            assert_eq!(label(task, name), Some(format!("a 7 {result}").as_str()));
            assert_eq!((question.open(task), status_error(task)), (None, ""));

            Question::finish_all(task, node("a"));
            assert_eq!(label(task, name), (!is_checked).then_some(skipped));
            assert_eq!((question.node(task), question.was_skipped(task)), (None, !is_checked));
        }
    }
}

#[tokio::test]
async fn an_answer_counts_only_for_its_node_and_while_it_is_recent() {
    for (paths_on, volumes_on, seconds, expected) in [
        ("b", "b", 5, Admission::Assign),
        ("b", "b", 6, Admission::Ask(Question::Volumes)),
        ("b", "b", 61, Admission::Ask(Question::Paths)),
        ("b", "c", 0, Admission::Ask(Question::Volumes)),
        ("c", "b", 0, Admission::Ask(Question::Paths)),
    ] {
        let mut case = Case::new("path data", "marked-pin@b").await;
        Question::Paths.answer(&mut case.task, node(paths_on), true, at(0));
        Question::Volumes.answer(&mut case.task, node(volumes_on), true, at(0));
        assert_eq!(case.admit("b", seconds), Ok(expected), "{paths_on} {volumes_on} {seconds}");
    }
}

#[tokio::test]
async fn a_new_question_does_not_hide_why_a_path_is_missing() {
    let mut case = Case::new("path", "").await;
    Question::Paths.ask(&mut case.task, node("a"), at(0));
    DataWait::MissingPath("/srv/db".into()).show_in(&mut case.task);
    assert_eq!(case.admit("b", 0), Ok(Admission::Asked));
}
