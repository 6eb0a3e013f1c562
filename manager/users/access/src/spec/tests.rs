use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::{DescriptorPool, Kind, MessageDescriptor};

fn add(message: &MessageDescriptor, found: &mut BTreeMap<String, BTreeSet<String>>) {
    let Some(name) = message.full_name().strip_prefix("docker.swarmkit.v1.") else { return };
    if !message.is_map_entry()
        && found
            .insert(
                name.to_owned(),
                message.fields().map(|field| field.name().to_owned()).collect(),
            )
            .is_some()
    {
        return;
    }
    for field in message.fields() {
        if let Kind::Message(inner) = field.kind() {
            add(&inner, found);
        }
    }
}

#[test]
fn every_field_of_a_spec_is_classified() {
    let pool = DescriptorPool::decode(skep_proto::DESCRIPTOR_SET).unwrap();
    let mut found = BTreeMap::new();
    for name in ["ServiceSpec", "NetworkSpec", "SecretSpec", "ConfigSpec"] {
        add(&pool.get_message_by_name(&format!("docker.swarmkit.v1.{name}")).unwrap(), &mut found);
    }
    let rows = include_str!("fields.txt")
        .lines()
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| line.split_once(':'));
    let fields = |text: &str| {
        text.split_whitespace().filter(|word| *word != "|").map(str::to_owned).collect()
    };
    let classified: BTreeMap<String, BTreeSet<String>> =
        rows.map(|(message, text)| (message.to_owned(), fields(text))).collect();
    for (message, fields) in &found {
        assert_eq!(
            classified.get(message),
            Some(fields),
            "{message}: check new fields in spec/, and add them to fields.txt"
        );
    }
    assert_eq!(classified.len(), found.len());
}
