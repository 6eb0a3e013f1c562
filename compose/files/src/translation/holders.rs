//! Stores the fields that a task cannot have in the label for its holder, as Compose would give
//! them to the engine. Such a service stays on its node, and its guests run there too.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};
use skep_objects::{
    labels::{self, DATA_GROUP, STICKY},
    task::holder::{Fields, LABEL},
};
use skep_proto::swarmkit::update_config::UpdateOrder;

use super::{
    ComposeProject, Context,
    draft::Draft,
    groups::{has_opted_out, is_spread},
    networks,
    report::Report,
};
use crate::{
    Error,
    forms::{Entry, device},
};

/// The fields that choose a namespace, their names for the engine, and their values without effect.
const NAMESPACES: [(&str, &str, &[&str]); 5] = [
    ("pid", "PidMode", &[""]),
    ("ipc", "IpcMode", &["", "private", "shareable"]),
    ("uts", "UTSMode", &[""]),
    ("cgroup", "CgroupnsMode", &["", "private"]),
    ("userns_mode", "UsernsMode", &[""]),
];

/// Gives the label to each service with such a field, and to each that has guests.
pub fn assign(
    project: &ComposeProject,
    drafts: &mut [Draft],
    context: &Context,
    report: &mut Report,
) -> Result<(), Error> {
    let inactive = project.inactive_services();
    // The data group of each owner whose guests keep running as they are.
    let mut owners = BTreeMap::new();
    for spec in inactive.iter().filter_map(|name| context.translated(name)) {
        let owner = Fields::of(spec.task.as_deref()).and_then(|fields| fields.network_of);
        owners.extend(owner.map(|owner| (owner, labels::text(spec, DATA_GROUP))));
    }

    let names = Vec::from_iter(drafts.iter().map(|draft| draft.name().to_owned()));
    let mut all = Vec::new();
    for draft in drafts.iter_mut() {
        let mut fields = Reader { service: &draft.entry, context, report }.fields()?;
        if let Some(key) = networks::owner(&draft.entry, report) {
            let owner = project.service_name(key);
            let running = context.translated(&owner).filter(|_| inactive.contains(&owner));
            if names.contains(&owner) && owner != draft.name() {
                draft.start_after(&owner);
            } else if let Some(group) = running.and_then(|spec| labels::text(spec, DATA_GROUP)) {
                draft.labels().entry(DATA_GROUP.into()).or_insert_with(|| group.to_owned());
            } else {
                let cause =
                    format!("deploy it together with the service '{key}', whose network it uses");
                report.refuse(&draft.entry, cause);
            }
            check_guest(draft, key, context, report);
            owners.entry(owner.clone()).or_default();
            fields.network_of = Some(owner);
        }
        all.push(fields);
    }

    for (draft, fields) in drafts.iter_mut().zip(all) {
        let as_owner = owners.get(draft.name()).copied();
        if let Some(group) = as_owner.flatten() {
            draft.labels().entry(DATA_GROUP.into()).or_insert_with(|| group.to_owned());
        }
        if as_owner.is_some() && !draft.is_single() {
            report.refuse(&draft.entry, "other services use its network: give it one replica");
        }
        if as_owner.is_some() || fields != Fields::default() {
            hold(draft, &fields, report);
        }
    }
    Ok(())
}

fn check_guest(draft: &Draft, owner: &str, context: &Context, report: &mut Report) {
    let entry = draft.entry.get("network_mode").unwrap_or(draft.entry.clone());
    if context.has_stock_managers {
        report.lose(&entry, "network_mode", OLD_MANAGER, UPGRADE);
    }
    if is_spread(draft) {
        report.refuse(
            &entry,
            format_args!("it must run on the node of {owner}: let it be replicated"),
        );
    }
    report.change(&entry, format!("it runs in the network of {owner}, while that is healthy"));
}

fn hold(draft: &mut Draft, fields: &Fields, report: &mut Report) {
    draft.container.labels.insert(LABEL.into(), fields.to_label());
    if !is_spread(draft) && !has_opted_out(draft) {
        draft.labels().entry(STICKY.into()).or_insert_with(|| "true".into());
    }
    for config in draft.spec.update.iter_mut().chain(&mut draft.spec.rollback) {
        if config.order() == UpdateOrder::StartFirst {
            config.set_order(UpdateOrder::StopFirst);
            let what = "an update stops the old task first, because two tasks must not share its \
                        devices or its guests";
            report.note(&draft.entry, what, "");
        }
    }
}

const OLD_MANAGER: &str = "a manager is stock or older, and would ignore it";
const UPGRADE: &str = "upgrade all managers";

/// Reads the fields of one service.
struct Reader<'r, 't, 'i> {
    service: &'r Entry<'t>,
    context: &'r Context,
    report: &'r mut Report<'i>,
}

impl Reader<'_, '_, '_> {
    fn fields(mut self) -> Result<Fields, Error> {
        let (service, mut host) = (self.service, Map::new());
        if let Some(entry) = service.get("privileged")
            && entry.boolean()?
            && self.accepts(&entry, "privileged")
        {
            host.insert("Privileged".into(), true.into());
        }
        if let Some(entry) = service.get("runtime")
            && !matches!(entry.text()?, "" | "runc")
            && self.accepts(&entry, "runtime")
        {
            host.insert("Runtime".into(), entry.text()?.into());
        }
        for (field, name, defaults) in NAMESPACES {
            let Some(entry) = service.get(field) else { continue };
            match entry.text()? {
                "host" if self.accepts(&entry, field) => {
                    drop(host.insert(name.into(), "host".into()))
                }
                value if value == "host" || defaults.contains(&value) => {}
                _ => self.report.lose(&entry, field, "only 'host' is supported", ""),
            }
        }

        let rules = self.list(service.get("device_cgroup_rules"), "device_cgroup_rules")?;
        let rules =
            rules.iter().map(|rule| Ok(rule.text()?.into())).collect::<Result<_, Error>>()?;
        let (devices, requests) = self.devices()?;
        let lists =
            [("DeviceCgroupRules", rules), ("Devices", devices), ("DeviceRequests", requests)];
        for (name, list) in lists.into_iter().filter(|(_, list): &(_, Vec<Value>)| !list.is_empty())
        {
            host.insert(name.into(), list.into());
        }
        Ok(Fields { host_config: host, network_of: None })
    }

    /// Returns the engine's `Devices` and `DeviceRequests`, in the order of Compose.
    fn devices(&mut self) -> Result<(Vec<Value>, Vec<Value>), Error> {
        let reserved = ["deploy", "resources", "reservations", "devices"];
        let reserved =
            reserved.iter().try_fold(self.service.clone(), |entry, name| entry.get(name));
        let reserved = self.list(reserved, "devices")?;
        let mut requests =
            reserved.iter().map(|it| device::request(it, false)).collect::<Result<Vec<_>, _>>()?;

        let (mut devices, mut cdi_names) = (Vec::new(), Vec::new());
        for entry in self.list(self.service.get("devices"), "devices")? {
            match device::parse(&entry)? {
                device::Device::Path(mapping) => devices.push(mapping),
                device::Device::Cdi(name) => cdi_names.push(name),
            }
        }
        if !cdi_names.is_empty() {
            requests.push(json!({ "Driver": "cdi", "DeviceIDs": cdi_names }));
        }

        match self.service.get("gpus") {
            Some(all) if all.node.as_text().is_some() => {
                all.word(&["all"])?;
                requests.extend(self.accepts(&all, "gpus").then(device::all_gpus));
            }
            gpus => {
                for entry in self.list(gpus, "gpus")? {
                    requests.push(device::request(&entry, true)?);
                }
            }
        }
        Ok((devices, requests))
    }

    /// Returns the items of a field, or none if it is dropped or refused.
    fn list<'t>(&mut self, entry: Option<Entry<'t>>, field: &str) -> Result<Vec<Entry<'t>>, Error> {
        let Some(entry) = entry else { return Ok(Vec::new()) };
        let items = Vec::from_iter(entry.items()?);
        Ok(if !items.is_empty() && self.accepts(&entry, field) { items } else { Vec::new() })
    }

    /// Returns whether the service gets the field. Otherwise it is dropped as asked, or refused.
    fn accepts(&mut self, entry: &Entry, field: &str) -> bool {
        if self.report.ignores(field) || self.context.has_stock_managers {
            self.report.lose(entry, field, OLD_MANAGER, UPGRADE);
            return false;
        }
        self.report.change(entry, "applied by the engine of its node, on which the service stays");
        true
    }
}
