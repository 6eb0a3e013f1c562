//! Runs one deployment, and finds when each of its steps has ended.

use anyhow::Context as _;

use crate::machine::Machine;

/// The name of each step, and the text of the last line that shows its end.
pub const MARKS: [(&str, &str); 8] = [
    ("BUILT", " Built"),
    ("SENT", "image shop/web"),
    ("CREATED", " event create "),
    ("OLD SIGNALLED", " event kill "),
    ("OLD ENDED", " event die "),
    ("STARTED", " event start "),
    ("ANSWERS", " answers"),
    ("RETURNS", " returned"),
];
/// The steps that every deployment has.
const LAST_MARKS: usize = 2;

/// Prints the time of the first answer with `$PAGE` from `$TARGET`. It starts no process, which
/// would take CPU time from the deployment.
const PROBE: &str = r#"
exec 4<> <(:)
answers() {
  exec 3<> /dev/tcp/$TARGET && printf 'GET / HTTP/1.0\r\n\r\n' >&3 || return
  read -r -d '' -t 1 reply <&3
  [[ $reply == *"$PAGE"* ]]
}
trap '' PIPE
until answers 2> /dev/null; do
  [ $SECONDS -le 120 ] || exit 0
  read -t 0.01 <&4
done
echo "$EPOCHREALTIME answers"
"#;
const FROM_MACHINE: &str = "probe() { TARGET=127.0.0.1/8080 bash probe.sh; }";
const FROM_DATABASE: &str = r#"
read -r pid resolver < <(docker inspect -f '{{.State.Pid}} {{.ResolvConfPath}}' $(docker ps -qf name=db))
probe() {
  TARGET=web/80 nsenter -t $pid -n unshare -m sh -c "mount --bind $resolver /etc/resolv.conf && bash probe.sh"
}
"#;
/// Prints each line of `$COMMAND`, and each event of the web service's containers, behind its time.
const TIMED: &str = r#"
began=$EPOCHREALTIME
echo "$began began"
probe &
$COMMAND 2>&1 | while read -r line; do echo "$EPOCHREALTIME $line"; done || exit
echo "$EPOCHREALTIME returned"
wait $!
docker events --since $began --until $EPOCHREALTIME --filter type=container \
  --format '{{.TimeNano}}e-9 event {{.Action}} {{.Actor.Attributes.name}}' | awk '/web/'
"#;

/// The client that requests the page.
#[derive(Clone, Copy, PartialEq)]
pub enum Visitor {
    /// The machine, at the published port.
    Machine,
    /// The other container, by the service's name, as a proxy does.
    Database,
}

/// Seconds from the start of the command to each of the [`MARKS`] that the deployment has had.
pub type Timeline = [Option<f64>; MARKS.len()];

/// Runs the command in the project's folder.
pub fn deploy(
    machine: Machine<'_>,
    command: &str,
    page: &str,
    visitor: Visitor,
) -> anyhow::Result<Timeline> {
    std::fs::write(machine.0.lib_dir().join("shop/probe.sh"), PROBE)?;
    let probe = if visitor == Visitor::Machine { FROM_MACHINE } else { FROM_DATABASE };
    read(
        &machine
            .sh(&format!("cd shop; export COMMAND='{command}' PAGE={page}\n{probe}\n{TIMED}"))?,
    )
}

fn read(printed: &str) -> anyhow::Result<Timeline> {
    let time = |text: &str| {
        let line = printed.lines().rfind(|line| line.contains(text))?;
        line.split(' ').next()?.parse::<f64>().ok()
    };
    let began = time(" began").context("the deployment has printed no start")?;
    let timeline = MARKS.map(|(_, text)| Some(time(text)? - began));
    let has_ended = timeline.iter().rev().take(LAST_MARKS).all(Option::is_some);
    anyhow::ensure!(has_ended, "the new page has not answered:\n{printed}");
    Ok(timeline)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_and_events_count_from_the_start() {
        let printed = "10.0 began\n10.5 Image web Built\n12.0 answers\n17.0 returned\n\
                       11000000000e-9 event create web\n11500000000e-9 event start web\n";
        let expected = [Some(0.5), None, Some(1.0), None, None, Some(1.5), Some(2.0), Some(7.0)];
        assert_eq!(read(printed).unwrap(), expected);
    }

    #[test]
    fn a_deployment_whose_page_never_answers_has_no_figures() {
        read("10.0 began\n17.0 returned\n").unwrap_err();
    }
}
