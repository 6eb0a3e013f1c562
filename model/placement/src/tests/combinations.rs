//! Where a task goes, for each combination of sticky slot, pin, data group and host path.

use super::*;

/// The service; the records; the located node; the admission on that node, or else on `a`.
const TABLE: &str = "
                           |                                | any        | Assign
                           | slot@b pin@b                   | any        | Assign
    data                   | copy@b                         | any        | Assign
    data                   | slot@b                         | any        | Assign
    data                   | pin@b                          | b          | Assign
    data                   | pin@b label@c                  | b          | Assign
    data                   | pin@b pin@c label@c            | c          | Assign
    data logs              | pin@b pin:logs@c               | Apart      | Apart
    data logs              | pin@b pin@c pin:logs@c         | c          | Assign
    data                   | marked-pin@b                   | b          | Ask(Volumes)
    data                   | empty-pin@b                    | b          | WrongData
    data                   | locked-pin@b                   | b          | Locked
    data                   | damaged-pin@b                  | Unreadable | Unreadable
    sticky                 |                                | any        | Assign
    sticky                 | slot@b                         | b          | Assign
    sticky                 | damaged-slot                   | Unreadable | Unreadable
    sticky                 | damaged-slot label@b           | b          | Assign
    sticky data            | copy@b                         | b          | Assign
    sticky data            | damaged-copy@b                 | b          | Assign
    sticky data            | copy@b copy@c                  | any        | Assign
    sticky data            | old-copy@b copy@c              | c          | Assign
    sticky data            | copy@b freed                | any        | Assign
    sticky data            | slot@b pin@b label@c           | b          | Assign
    sticky data            | slot@b copy@b pin@c            | Apart      | Apart
    sticky data            | slot@b old-copy@b pin@c        | c          | Assign
    sticky data            | slot@b damaged-copy@b pin@c    | Apart      | Apart
    sticky data            | replica-pin@b                  | any        | Assign
    sticky data            | replica-pin@b old-copy@a       | any        | OldCopy
    sticky data            | replica-pin@b damaged-copy@a   | any        | Unreadable
    path                   |                                | any        | Ask(Paths)
    path data              | marked-pin@b                   | b          | Ask(Paths)
    path data              | locked-pin@b                   | b          | Locked
    path sticky            | slot@b                         | b          | Ask(Paths)
    path sticky data       | slot@b pin@b                   | b          | Ask(Paths)
    path sticky data       | slot@b old-copy@b pin@c        | Apart      | Apart
    group                  |                                | any        | Assign
    group                  | pin:files@b label@c            | b          | Assign
    group                  | copy:files@b                   | b          | Assign
    group                  | copy:files@b copy:files@c      | Group      | Group
    group                  | damaged-pin:files@b            | Group      | Group
    group data             | marked-pin@b pin:files@b       | b          | Ask(Volumes)
    group data             | pin@b pin:files@c              | Group      | Group
    group data             | pin@b copy:files@c             | Group      | Group
    group sticky           | slot@b                         | b          | Assign
    group sticky           | slot@b pin:files@c             | c          | Assign
    group sticky           | freed copy:files@c          | any        | Assign
    group sticky data      | slot@b pin@c                   | c          | Assign
    group path             |                                | any        | Ask(Paths)
    group path data        | pin@b                          | b          | Ask(Paths)
    group path sticky      | slot@b                         | b          | Ask(Paths)
    group path sticky      | slot@b pin:files@c             | Group      | Group
    group path sticky data | slot@b pin@b pin:files@b       | b          | Ask(Paths)
    group path sticky data | slot@b pin@c                   | Group      | Group
";

fn rows() -> impl Iterator<Item = [&'static str; 4]> {
    TABLE
        .lines()
        .skip(1)
        .map(|row| Vec::from_iter(row.split('|').map(str::trim)).try_into().unwrap())
}

fn located(case: &Case, subject: Subject<'_>) -> String {
    let shown = |node: Option<NodeId>| node.map_or("any".to_owned(), |node| node.to_string());
    locate(&case.store.view(), subject).map_or_else(variant, shown)
}

#[tokio::test]
async fn a_task_goes_to_its_data_or_waits() {
    for [traits, records, place, admission] in rows() {
        let case = Case::new(traits, records).await;
        let found = located(&case, Subject::Task(&case.service, &case.task));
        let admitted = case.admit(if place.len() == 1 { place } else { "a" }, 0);
        let admitted = admitted.map_or_else(variant, |admitted| format!("{admitted:?}"));
        assert_eq!([found, admitted], [place, admission], "{traits}: {records}");
    }
}

#[tokio::test]
async fn no_task_is_admitted_away_from_its_data() {
    for [traits, records, place, _] in rows().filter(|[_, _, place, _]| place.len() == 1) {
        let admitted = Case::new(traits, records).await.admit("a", 0);
        assert_eq!(admitted, Ok(Admission::Elsewhere(node(place))), "{traits}: {records}");
    }
}

#[tokio::test]
async fn a_new_volume_goes_where_the_tasks_of_its_group_go() {
    for [traits, records, place, _] in rows().filter(|[traits, ..]| traits.contains("group")) {
        let case = Case::new(traits, records).await;
        let members = Members::of_service(&case.store.view(), &case.service).unwrap();
        assert_eq!(located(&case, Subject::Services(&members)), place, "{traits}: {records}");
    }
}

#[tokio::test]
async fn each_wait_is_read_back_from_the_status() {
    for [traits, records, _, admission] in rows() {
        let mut case = Case::new(traits, records).await;
        if let Err(wait) = case.admit("a", 0).and(case.admit("b", 0)) {
            wait.show_in(&mut case.task);
        }
        let kind = match admission {
            "Unreadable" => Some(WaitKind::Unreadable),
            "Group" => Some(WaitKind::Group),
            "Apart" | "WrongData" | "Locked" | "OldCopy" => Some(WaitKind::Volume),
            _ => None,
        };
        assert_eq!(WaitKind::of(&case.task), kind, "{traits}: {records}");
        assert_eq!(mentions_lost_data(&case.task.status.unwrap().err), admission == "WrongData");
    }
}
