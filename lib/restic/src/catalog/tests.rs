use super::*;

fn state(swarm: &str, created_at: i64) -> Backup {
    Backup {
        id: format!("{swarm}@{created_at}"),
        kind: Kind::Swarm.into(),
        swarm: swarm.into(),
        number: created_at.unsigned_abs(),
        created_at,
        ..Default::default()
    }
}

fn saved(backup: &Backup) -> [Snapshot; 2] {
    let snapshot =
        |id, tags| Snapshot { id, hostname: host(&backup.swarm), tags, ..Default::default() };
    let data = snapshot(backup.id.clone(), tags(backup, backup.number));
    [
        Snapshot { worker_id: backup.worker_id.clone(), ..data },
        snapshot(format!("receipt of {}", backup.id), receipt_tags(backup, backup.number)),
    ]
}

#[test]
fn the_stored_tags_stay_readable() {
    let snapshot = |id: &str, tags: &str| Snapshot {
        id: id.into(),
        hostname: "skep-c1".into(),
        tags: tags.split(' ').map(Into::into).collect(),
        ..Default::default()
    };
    let snapshots = [
        snapshot("a", "skep attempt=7 kind=files run=7 volume=data slot=2"),
        snapshot(
            "receipt of a",
            "skep receipt attempt=7 time=50 bytes=10 files=3 shrunk-from=99 service=db node=n1",
        ),
    ];
    let backups = Catalog::new(&snapshots).backups;
    assert_eq!(saved(&backups[0]), snapshots);
    assert_eq!((series(&backups[0]), backups[0].size_bytes), ((Kind::Files, "data", 2), 10));
}

#[test]
fn a_snapshot_counts_only_with_a_receipt_of_its_swarm() {
    let ([data, _], [_, other_receipt]) = (saved(&state("c1", 5)), saved(&state("c2", 5)));
    let foreign = Snapshot { id: "x".into(), hostname: "laptop".into(), ..Default::default() };
    let catalog = Catalog::new(&[data, other_receipt, foreign]);
    assert_eq!((catalog.backups.len(), catalog.unconfirmed.len()), (0, 1));
}

#[test]
fn a_rebuilt_swarm_succeeds_its_original_but_a_drill_does_not() {
    for (states, expected) in [
        (vec![("c1", 1), ("c1", 2)], vec!["c1@2"]),
        (vec![("c1", 2), ("c1-3", 4)], vec!["c1-3@4"]),
        (vec![("c1", 5), ("c1-3", 4)], vec!["c1@5", "c1-3@4"]),
        (vec![("c1", 2), ("c2-3", 4)], vec!["c2-3@4", "c1@2"]),
    ] {
        let snapshots = states.iter().flat_map(|(swarm, at)| saved(&state(swarm, *at)));
        let catalog = Catalog::new(&Vec::from_iter(snapshots));
        let newest = catalog.newest_states().into_iter().map(|state| state.id.as_str());
        assert_eq!(Vec::from_iter(newest), expected);
    }
    assert_eq!(restored_name("c1-9", 4), "c1-10");
}

fn catalog(backups: &[Backup]) -> Catalog {
    Catalog::new(&Vec::from_iter(backups.iter().flat_map(saved)))
}

#[test]
fn a_lineage_has_no_backup_of_another_swarm() {
    let catalog = catalog(&["c1", "c2", "c2-3", "c3"].map(|swarm| state(swarm, 1)));
    let swarms = ["c2-3".into(), "c2".into()];
    assert_eq!(
        Vec::from_iter(catalog.of_lineage(&swarms).map(|backup| &backup.id)),
        ["c2-3@1", "c2@1"]
    );
}

#[test]
fn an_ambiguous_id_finds_no_backup() {
    let catalog = catalog(&[state("c1", 1), state("c2", 1)]);
    for (id, expected) in [("C1", Some("c1@1")), ("c", None), ("d", None)] {
        assert_eq!(catalog.find(id).map(|backup| &*backup.id), expected);
    }
}

#[test]
fn a_backup_belongs_only_to_the_stack_of_its_receipt() {
    let stacks = ["", "blog", "shop", "shop2"];
    for stack in stacks {
        let backup = state("c1", 1);
        let [data, mut receipt] = saved(&backup);
        receipt.tags.extend(stack_tag(stack));
        let catalog = Catalog::new(&[data, receipt]);
        for other in stacks {
            assert_eq!(catalog.is_of_stack(&backup, other), other == stack, "{stack} {other}");
        }
    }
}

#[test]
fn a_name_cannot_add_a_tag() {
    assert_eq!(tag("node", "a-1.b,stack=shop"), "node=a-1.b_stack_shop");
}

#[test]
fn a_snapshot_without_an_attempt_is_not_up_for_cleanup() {
    let [mut data, _] = saved(&state("c1", 1));
    data.tags.retain(|tag| !tag.starts_with("attempt"));
    assert_eq!(Catalog::new(&[data]).unconfirmed, []);
}

#[test]
fn a_dump_is_taken_neither_for_files_nor_for_a_state() {
    let dump = Backup { kind: Kind::Dump.into(), ..state("c1", 2) };
    let catalog = catalog(&[dump, state("c1", 1)]);
    assert_eq!(catalog.backups[0].kind(), Kind::Dump);
    assert_eq!(catalog.newest_states(), [&state("c1", 1)]);
}

fn with_history(backup: Backup, text: &str) -> Backup {
    Backup { history: history::parse(text), parts: backup.parts.max(1), ..backup }
}

#[test]
fn a_run_counts_only_with_the_receipts_of_all_its_parts() {
    let part = |volume: &str, attempt| {
        let files = Backup { volume: volume.into(), parts: 2, number: 5, ..Default::default() };
        let backup = with_history(files, "a-1");
        let snapshot = |id, tags| Snapshot { id, hostname: host("c1"), tags, ..Default::default() };
        [
            snapshot(format!("{attempt}"), tags(&backup, attempt)),
            snapshot(format!("receipt of {attempt}"), receipt_tags(&backup, attempt)),
        ]
    };
    let repeated = Catalog::new(&[part("data", 1), part("data", 2)].concat());
    assert_eq!((repeated.backups.len(), repeated.unconfirmed.len()), (0, 2));
    let path = "db:/srv/a, b=%41";
    let snapshots = [part("data", 1), part(path, 2)].concat();
    assert!(snapshots.iter().flat_map(|snapshot| &snapshot.tags).all(|tag| !tag.contains(',')));
    let names = Vec::from_iter(Catalog::new(&snapshots).backups.into_iter().map(|one| one.volume));
    assert_eq!(names, ["data", path]);
    let after_repair = Catalog::new(&snapshots[1..]);
    assert_eq!((after_repair.backups.len(), after_repair.unconfirmed.len()), (1, 0));
}

#[test]
fn a_copy_of_a_swarm_has_a_newest_state_of_its_own() {
    let states = [(1, "a-1"), (2, "a-2"), (3, "a-1.b-1"), (4, "a-2.c-1"), (5, "a-1.b-2")];
    let mut catalog = catalog(&states.map(|(at, text)| with_history(state("c1", at), text)));
    let times = |backups: Vec<&Backup>| Vec::from_iter(backups.iter().map(|one| one.created_at));
    assert_eq!(times(catalog.newest_states()), [5, 4]);
    let swarms = ["c1".to_owned()];
    catalog.mark_diverged("c1", &history::parse("a-2"));
    assert_eq!(times(catalog.of_lineage(&swarms).collect()), [4, 2, 1]);
    catalog.mark_foreign("c1", &history::parse("a-2"));
    assert_eq!(times(catalog.of_lineage(&swarms).collect()), [2, 1]);
}

#[test]
fn a_swarm_that_has_saved_a_volume_after_its_restore_is_not_succeeded() {
    let volume = Backup { kind: Kind::Files.into(), hostname: "n1".into(), ..state("c1", 5) };
    let catalog = catalog(&[state("c1", 2), state("c1-3", 4), volume]);
    assert_eq!(catalog.newest_states().len(), 2);
    assert_eq!(catalog.machines(&state("c1", 2)), ["n1"].into());
}

fn of_worker() -> Backup {
    let (volume, worker_id) = ("cache".into(), "w1".into());
    Backup { kind: Kind::Files.into(), volume, slot: 1, worker_id, ..state("c1", 5) }
}

#[test]
fn the_stored_receipt_of_a_worker_stays_readable() {
    let [data, receipt] = saved(&of_worker());
    let tags = "skep receipt attempt=5 time=5 incomplete worker=w1 digest=e717c2e38126621b220be913315357e4";
    let receipt = Snapshot { tags: tags.split(' ').map(Into::into).collect(), ..receipt };
    let snapshots = [data, receipt];
    assert_eq!(Catalog::new(&snapshots).backups, [Backup { is_incomplete: true, ..of_worker() }]);
    assert_eq!(Vec::from_iter(worker_ids(&snapshots)), ["w1"]);
}

#[test]
fn a_worker_cannot_pass_its_snapshot_off_as_other_data() {
    let [data, receipt] = saved(&of_worker());
    let [of_database, its_receipt] = saved(&Backup { volume: "db".into(), ..of_worker() });
    let [of_state, _] = saved(&Backup { kind: Kind::Swarm.into(), ..of_worker() });
    let in_repository = |snapshot, id: &str| Snapshot { worker_id: id.into(), ..snapshot };
    for snapshots in [
        [of_database.clone(), receipt.clone()],
        [of_state, receipt.clone()],
        [of_database, in_repository(its_receipt, "w1")],
        [in_repository(data, "w2"), receipt],
    ] {
        assert_eq!(Catalog::new(&snapshots).backups, [], "{snapshots:?}");
    }
}

#[test]
fn a_copy_is_no_backup_and_is_spare_only_beside_its_original() {
    let [data, receipt] = saved(&of_worker());
    let copy = Snapshot { id: "copy".into(), worker_id: "w2".into(), ..data.clone() };
    let catalog = Catalog::new(&[copy.clone(), data, receipt.clone()]);
    assert_eq!((catalog.backups, &*catalog.copies[0].id), (vec![of_worker()], "copy"));

    let catalog = Catalog::new(&[copy, receipt]);
    assert!(catalog.copies.is_empty() && catalog.unconfirmed.is_empty());
}
