//! The machines of the managers: disks, open files and memory.

use std::path::Path;

use skep_diagnosis::{Action, Finding, Id, Risk, disk, title};
use skep_proto::skep::{DiagnosisMachine, DiagnosisManager};

use super::{Facts, name, objects};

/// Every change waits for the disks of a quorum. A hard disk takes about 10 ms.
const SYNC_MICROS_MAX: u64 = 50_000;
/// Each connection takes an open file. The last quarter of them is left for other uses.
const OPEN_FILES_PERCENT_MAX: u64 = 70;
/// Below this share of its memory a machine is about to swap, or to kill processes.
const MEMORY_PERCENT_MIN: u64 = 5;
/// Share of the last minute in which some process waited for memory, in hundredths of a percent.
const MEMORY_PRESSURE_MAX: u32 = 1000;

/// Applies a check to each machine, and says that all are fine if none is found.
fn each_machine(
    facts: &Facts<'_>,
    id: Id,
    fine: &str,
    check: impl Fn(&DiagnosisMachine, &str) -> Vec<Finding>,
) -> Vec<Finding> {
    let machines: Vec<(&DiagnosisManager, &DiagnosisMachine)> = facts
        .reports()
        .filter_map(|(manager, report)| Some((manager, report.machine.as_ref()?)))
        .collect();
    let found: Vec<Finding> = machines
        .iter()
        .flat_map(|(manager, machine)| {
            let found = check(machine, name(manager));
            found.into_iter().map(|finding| finding.objects([objects::manager(manager)]))
        })
        .collect();
    if found.is_empty() && !machines.is_empty() { vec![Finding::fine(id, fine)] } else { found }
}

/// Disks that are nearly full, slow or broken.
pub fn disks(facts: &Facts<'_>) -> Vec<Finding> {
    each_machine(facts, Id::Disks, "the disks have space, and write in time", |machine, name| {
        if machine.disk_hangs {
            let what =
                format!("{name}: the disk of {} hangs: {}", machine.state_dir, machine.disk_error);
            let advice = "Check the disk and its mount: the manager stores nothing meanwhile.";
            return vec![
                Finding::problem(Id::DiskHangs, title!("the disk hangs"), what)
                    .advice(Risk::None, advice)
                    .actions([Action::shell(Risk::None, "dmesg --level err,warn")]),
            ];
        }

        let free = match machine.disk_error.as_str() {
            "" => Ok(machine.disk_bytes_free),
            error => Err(error),
        };
        let space = disk::check_free(Path::new(&machine.state_dir), free).map(|mut finding| {
            finding.detail = format!("{name}: {}", finding.detail);
            finding
        });

        let millis = machine.disk_sync_micros / 1000;
        let slow = (machine.disk_sync_micros > SYNC_MICROS_MAX).then(|| {
            let what = format!(
                "{name}: the disk takes {millis} ms for a small write, and every change of the swarm waits for it"
            );
            let advice = "Find out what else uses the disk, or move the state folder to a faster one.";
            Finding::warning(Id::DiskSlow, title!("the disk is slow"), what)
                .advice(Risk::None, advice)
                .actions([Action::shell(Risk::None, "iostat -x 1 5")])
        });

        space.into_iter().chain(slow).collect()
    })
}

/// Daemons that will soon refuse connections.
pub fn open_files(facts: &Facts<'_>) -> Vec<Finding> {
    const ID: Id = Id::OpenFiles;
    each_machine(facts, ID, "the managers can open more files and connections", |machine, name| {
        let (open, max) = (machine.open_files, machine.open_files_max);
        if max == 0 || open.saturating_mul(100) <= max.saturating_mul(OPEN_FILES_PERCENT_MAX) {
            return Vec::new();
        }
        let what = format!("{name}: skepd has {open} files and connections open, of at most {max}");
        let advice = "Raise the limit (LimitNOFILE in the systemd unit), then restart skepd.";
        vec![
            Finding::warning(ID, title!("skepd is near its limit of open files"), what)
                .advice(Risk::None, advice),
        ]
    })
}

/// Machines that are short of memory.
pub fn memory(facts: &Facts<'_>) -> Vec<Finding> {
    const ID: Id = Id::Memory;
    each_machine(facts, ID, "the managers have enough memory", |machine, name| {
        let (available, total) = (machine.memory_bytes_available, machine.memory_bytes_total);
        let is_short = available.saturating_mul(100) < total.saturating_mul(MEMORY_PERCENT_MIN);
        if !is_short && machine.memory_pressure <= MEMORY_PRESSURE_MAX {
            return Vec::new();
        }
        let what = format!(
            "{name}: {} of {} MiB of memory are available, and processes waited for memory in {} % of the last minute",
            available >> 20,
            total >> 20,
            machine.memory_pressure / 100
        );
        let advice =
            "Stop what uses the memory, or add some: a manager that swaps loses its leadership.";
        vec![
            Finding::warning(ID, title!("memory is low"), what)
                .advice(Risk::None, advice)
                .actions([Action::shell(Risk::None, "free -m")]),
        ]
    })
}

#[cfg(test)]
mod tests {
    use super::{super::samples::*, *};

    #[test]
    fn a_machine_in_trouble_is_found() {
        let look = |change: fn(&mut DiagnosisMachine)| {
            let mut managers = [manager("a"), manager("b")];
            change(report(&mut managers[1]).machine.as_mut().unwrap());
            let found =
                [disks, open_files, memory].map(|check| with_objects(check(&facts(&managers))));
            found.concat().into_iter().filter(|text| !text.contains("Fine")).collect::<String>()
        };
        assert_eq!(look(|_| {}), "");
        assert_eq!(look(|m| m.disk_bytes_free = 1 << 20), "disk-space Problem: id-b");
        assert_eq!(look(|m| m.disk_error = "I/O error".into()), "disk-space Unchecked: id-b");
        assert_eq!(look(|m| m.disk_sync_micros = 800_000), "disk-slow Warning: id-b");
        assert_eq!(look(|m| m.open_files = 1000), "open-files Warning: id-b");
        assert_eq!(look(|m| m.memory_bytes_available = 1), "memory Warning: id-b");
        assert_eq!(look(|m| m.memory_pressure = 5000), "memory Warning: id-b");
    }
}
