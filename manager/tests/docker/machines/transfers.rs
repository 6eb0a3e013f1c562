//! Tests the streams that Docker's client receives through a manager's socket, also while `skepd`
//! restarts.

use super::{
    curl::{self, CURL},
    machine::{ENGINE_SOCKET, IMAGE, Machine},
};

#[tokio::test(flavor = "multi_thread")]
async fn transfers_are_complete_or_fail() {
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    machine.start_skepd(&[]);
    machine.init();
    let id = machine.start_box();

    let (mounts, curl) = (curl::mounts().join(" "), CURL.join(" "));
    machine.sh(&format!(
        "docker run --rm --network none -v {ENGINE_SOCKET}:{ENGINE_SOCKET} {mounts} {IMAGE} \
         {curl} --fail docker/nodes"
    ));
    let unread_input = format!("docker exec -i {id} seq 100000 < /dev/zero | wc -l");
    assert_eq!(machine.sh(&unread_input), "100000");

    machine.sh(&format!("docker exec {id} sh -c 'head -c 30000000 /dev/zero > /big'"));
    let long = "sh -c 'echo started; sleep 999'";
    let commands = [
        format!("docker exec {id} cat /big"),
        format!("docker run --rm --network none {IMAGE} {long}"),
        format!("docker logs --follow {id}"),
        format!("docker export {id}"),
        // `docker cp` locks the container, so it comes after the other commands that use it.
        format!("docker cp {id}:/big -"),
        format!("printf \"FROM {IMAGE}\\nRUN {long}\" | DOCKER_BUILDKIT=0 docker build -"),
    ];
    for stop in [Machine::stop_skepd, Machine::kill_skepd] {
        let clients = commands.each_ref().map(|command| {
            // A client that is blocked until then asks the next process, as under systemd.
            let reader = "{ head -c 1; echo begun; read <&3; cat > /dev/null; }";
            let client =
                machine.converse(&format!("exec 3<&0; {command} | {reader}; echo code=$?."));
            client.expect("begun");
            (command, client)
        });
        stop(machine);
        machine.start_skepd(&[]);
        for (command, mut client) in clients {
            client.send("\n");
            let printed = client.expect("code=");
            assert_ne!(client.expect("."), "0", "{command}: {printed}");
        }
    }
}
