//! Runs seeds, each in its own process of `skep-sim`.

use std::process::Command;

/// The output of a run that must succeed.
fn run(args: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_skep-sim")).args(args).output().unwrap();
    let [text, errors] =
        [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    assert!(output.status.success(), "{text}{errors}");
    text
}

#[test]
fn a_few_random_histories_keep_all_invariants() {
    assert!(run(&["--first", "1", "--seeds", "2"]).contains("2 seeds, 0 failed"));
    assert!(run(&["--volumes", "--first", "1", "--seeds", "2"]).contains("2 seeds, 0 failed"));
}

#[test]
fn a_few_histories_of_clones_keep_all_rules() {
    assert!(run(&["--clones", "--first", "1", "--seeds", "2"]).contains("2 seeds, 0 failed"));
}

#[test]
fn daemons_stop_tasks_and_strays_amid_faults() {
    // The first history has partitions, and only the second has commands by hand.
    assert!(run(&["--stops", "--first", "1", "--seeds", "1"]).contains(" 0 failed"));
    let text = run(&["--stops", "--seed", "3"]);
    assert!(text.contains("is stopped directly") && text.contains("is killed"), "{text}");
}

#[test]
fn a_few_histories_of_backups_keep_all_rules() {
    assert!(run(&["--backups", "--first", "1", "--seeds", "2"]).contains("2 seeds, 0 failed"));
}

#[test]
fn a_few_histories_of_revisions_keep_all_rules() {
    assert!(run(&["--revisions", "--first", "1", "--seeds", "2"]).contains("2 seeds, 0 failed"));
}

#[test]
fn proxies_get_their_routes_and_certificates_amid_faults() {
    let text = run(&["--https", "--seed", "1"]);
    assert!(text.contains("is issued") && text.contains("gets a new file"), "{text}");
}

#[test]
fn a_run_that_would_check_nothing_or_ignore_an_option_is_refused() {
    for args in ["--seeds 0", "--cpu-time 0", "--seeds 1 --log debug", "--seed 1 --log skep=loud"] {
        let output = Command::new(env!("CARGO_BIN_EXE_skep-sim")).args(args.split(' ')).output();
        assert_eq!(output.unwrap().status.code(), Some(2), "{args}");
    }
}

#[test]
fn a_restarted_task_and_its_successor_that_are_prepared_together_do_not_both_start() {
    let text = run(&["--plugins", "--first", "1239", "--seeds", "1"]);
    assert!(text.contains("1 seeds, 0 failed"), "{text}");
}

mod slow {
    use super::*;

    #[test]
    fn a_task_that_is_lost_beside_a_canary_returns_and_the_canary_stays() {
        // The canary finds no node in the first seed, and is starting in the second.
        for seed in ["846", "1476"] {
            let text = run(&["--first", seed, "--seeds", "1"]);
            assert!(text.contains("1 seeds, 0 failed"), "{text}");
        }
    }

    #[test]
    fn random_histories_keep_all_invariants() {
        let text = run(&["--first", "101", "--seeds", "1000", "--cpu-time", "45"]);
        assert!(text.contains(" 0 failed"), "{text}");
    }

    #[test]
    fn random_histories_of_https_keep_all_invariants() {
        let text =
            run(&["--https", "--twice", "--first", "2", "--seeds", "100", "--cpu-time", "20"]);
        assert!(text.contains(" 0 failed"), "{text}");
    }

    #[test]
    fn random_histories_of_updates_and_reboots_keep_all_rules() {
        let text = run(&["--maintenance", "--first", "1", "--seeds", "100", "--cpu-time", "30"]);
        assert!(text.contains(" 0 failed"), "{text}");
    }

    #[test]
    fn random_histories_of_clones_keep_all_rules() {
        let text = run(&["--clones", "--first", "3", "--seeds", "100", "--cpu-time", "30"]);
        assert!(text.contains(" 0 failed"), "{text}");
    }

    #[test]
    fn random_histories_of_stops_keep_all_rules() {
        let text = run(&["--stops", "--first", "2", "--seeds", "100", "--cpu-time", "30"]);
        assert!(text.contains(" 0 failed"), "{text}");
    }

    #[test]
    fn random_histories_of_backups_keep_all_rules() {
        let text =
            run(&["--backups", "--twice", "--first", "3", "--seeds", "100", "--cpu-time", "30"]);
        assert!(text.contains(" 0 failed"), "{text}");
    }

    #[test]
    fn random_histories_of_revisions_keep_all_rules() {
        let text = run(&["--revisions", "--first", "3", "--seeds", "100", "--cpu-time", "30"]);
        assert!(text.contains(" 0 failed"), "{text}");
    }

    #[test]
    fn a_noisy_load_scales_a_service_up_and_down_without_flapping() {
        let text = run(&["--seed", "50"]);
        assert!(text.contains("up from 1 to") && text.contains(" to 2\n"), "{text}");
    }

    #[test]
    fn a_seed_has_one_timeline_whatever_is_logged() {
        let changes = |args: &[&str]| -> Vec<String> {
            let text = run(args);
            text.lines().filter(|line| line.contains(" store ")).map(str::to_owned).collect()
        };
        let quiet = changes(&["--seed", "4"]);
        assert!(quiet.len() > 20, "{quiet:?}");
        assert_eq!(quiet, changes(&["--seed", "4", "--log", "debug"]));
        assert!(
            run(&["--first", "3", "--seeds", "2", "--twice", "--jobs", "1"])
                .contains("2 seeds, 0 failed")
        );
    }
}
