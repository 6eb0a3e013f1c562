//! `skep run`, steps and one-shots on a real engine.

use super::machine::{IMAGE, Machine};

#[tokio::test(flavor = "multi_thread")]
async fn a_one_off_task_has_the_data_the_output_and_the_terminal() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    machine.start_skepd(&[]);
    machine.init();
    let deploy = |step: &str| {
        let file = format!(
            "services: {{web: {{image: '{IMAGE}', command: [sleep, '999'], stop_signal: KILL, \
             volumes: ['data:/data'], deploy: {{replicas: 0, update_config: {{monitor: 1ms}}}}, \
             pre_start: [{{command: [sh, -c, '{step}']}}]}}}}\nvolumes: {{data: {{}}}}"
        );
        format!("skep stack deploy -q --resolve-image never -c - shop <<'END'\n{file}\nEND")
    };
    machine.sh(&deploy("echo migrated > /data/state"));

    // Its lease ends while the rest is tested.
    let mut killed = machine.converse(
        "skep run shop_web sh -c 'echo up; exec sleep 999' & read line; kill -9 $!; echo killed",
    );
    killed.expect("up");
    killed.send("\n");
    killed.expect("killed");

    machine.refuses(&deploy("echo no such table >&2; exit 1"), 3, "| no such table");
    let command = "skep run -e A=1 -u 12 -w /data shop_web \
                   sh -c 'echo $A $(id -u) $(cat state); echo err >&2; exit 7' 2> err";
    assert_eq!(machine.try_sh(command), (7, "1 12 migrated".to_owned()));
    assert_eq!(machine.sh("cat err"), "err");
    let sums = machine.sh(
        "skep run shop_web sh -c 'head -c 2000000 /dev/urandom > f; md5sum < f >&2; cat f' | md5sum",
    );
    assert_eq!(sums.lines().next(), sums.lines().nth(1), "binary output is unchanged");
    machine.refuses("skep run shop_web no-such-program", 125, "no-such-program");
    let piped = "head -c 2000000 /dev/urandom > in; skep run --rm -T shop_web cat < in | cmp - in";
    assert_eq!(machine.sh(piped), "");
    let piped =
        "echo in | skep run -e A=1 -w /data shop_web sh -c 'echo $A $(cat - state); exit 7'";
    assert_eq!(machine.try_sh(piped), (7, "1 in migrated".to_owned()));

    let inner = "stty rows 30 cols 100; before=$(stty -g); skep run -it shop_web sh; echo code=$?; \
                 [ $before = $(stty -g) ] && echo restored";
    let mut terminal = machine.converse(&format!("script --quiet --command '{inner}' /dev/null"));
    terminal.expect("# ");
    terminal.send("until stty size | grep '30 10[0]'; do sleep 0.1; done; exit 5\n");
    for text in ["30 100", "code=5", "restored"] {
        terminal.expect(text);
    }

    machine.sh_until("echo left=$(skep service ls -q -f label=skep.run)=", "left==");
    machine.sh_until("echo left=$(docker ps -q -f name=-run-)=", "left==");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_of_the_engine_brings_a_server_back_and_no_one_shot() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    machine.start_skepd(&[]);
    machine.init();
    // Like nginx, the server exits with 0 when it is stopped.
    let file = format!(
        "x-all: &all {{image: '{IMAGE}', deploy: {{update_config: {{monitor: 1ms}}}}}}\n\
         services:\n  once: {{<<: *all, command: ['true']}}\n  \
         server: {{<<: *all, command: [sh, -c, 'trap \"exit 0\" TERM; sleep 999 & wait']}}"
    );
    machine.sh(&format!("skep up -q -p shop --pull never -f - <<'END'\n{file}\nEND"));
    let states = |service: &str| {
        format!(
            "echo $(skep task inspect -f '{{{{.Status.State}}}}' $(skep service ps -q {service}) | sort)."
        )
    };
    machine.sh_until(&states("shop_once"), "complete.");
    machine.restart_engine();
    machine.sh_until(&states("shop_server"), "complete running.");
    assert_eq!(machine.sh(&states("shop_once")), "complete.");
}
