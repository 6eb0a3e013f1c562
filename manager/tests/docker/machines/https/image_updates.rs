//! New digests in a real registry, for a site and for a service with data.

use std::fs;

use skep_testkit::requirements::{missing, skipped};

use super::{lab::Lab, load, site::SHOP};
use crate::docker::machines::machine::{Machine, eventually};

const WEB: &str = "127.0.0.1:5000/web:latest";
const DATABASE: &str = "127.0.0.1:5000/db:17";
/// Each release of the database migrates its data, and the broken one crashes afterwards.
const PROJECT: &str = "services:
  web:
    image: 127.0.0.1:5000/web:latest
    command: [/busybox, sh, -c, '[ $$(/busybox cat /release) != broken ] && exec /busybox httpd -f -p 8080 -h /']
    init: true
    labels: {skep.https: 'shop.example.org:8080', skep.auto-update: '* * * * *'}
  db:
    image: 127.0.0.1:5000/db:17
    command: [/busybox, sh, -c, '/busybox cp /release /data/format; ! /busybox grep broken /release && exec /busybox sleep 9999']
    init: true
    restart: always
    volumes: [data:/data, log:/log]
    labels: {skep.volume-backup: stop}
volumes: {data: {}, log: {}}";
const FORMAT: &str = "skep exec shop_db /busybox cat /data/format";

fn publish(machine: &Machine, image: &str, release: &str) {
    machine.sh(&format!(
        "echo {release} > files/release && tar -C files -c . | docker import - {image} && \
         docker push {image} && docker rmi {image}"
    ));
}

/// Gives the tag of the site a new index, which has only its present image.
const WRAP_IN_INDEX: &str = r#"url=127.0.0.1:5000/v2/web/manifests/latest
    types=application/vnd.oci.image.manifest.v1+json,application/vnd.docker.distribution.manifest.v2+json
    type=$(curl -sf -H "Accept: $types" -o manifest -w '%{content_type}' $url)
    index=application/vnd.oci.image.index.v1+json
    printf '{"schemaVersion":2,"mediaType":"%s","manifests":[{"mediaType":"%s","digest":"sha256:%s","size":%s,%s}]}' \
        $index $type $(sha256sum < manifest | cut -c -64) $(wc -c < manifest) \
        "$(docker version -f '"platform":{"os":"linux","architecture":"{{.Client.Arch}}"}')" |
        curl -sf -X PUT -H "Content-Type: $index" --data-binary @- $url"#;

async fn start() -> Option<Lab> {
    if skipped(missing("a registry and backups", &["docker-registry", "restic"])) {
        return None;
    }
    let lab = Lab::start(1).await?;
    let machine = &lab.machines[0];
    machine.init();
    let config =
        "{version: 0.1, storage: {filesystem: {rootdirectory: data}}, http: {addr: ':5000'}}";
    machine.sh(&format!(
        "mkdir files; cp /bin/busybox files; echo \"{config}\" > config
         docker-registry serve config > registry.log 2>&1 &"
    ));
    machine.sh_until("cat registry.log", "listening on");
    lab.enable();
    machine.sh("echo secret > password; skep backup repository add --password-file password /var/lib/backups");
    publish(machine, WEB, "first");
    publish(machine, DATABASE, "first");
    fs::write(machine.host().lib_dir().join("compose.yaml"), PROJECT).unwrap();
    machine.sh("skep up --quiet -p shop");
    Some(lab)
}

mod timed {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_site_fails_no_request_and_a_database_is_backed_up_first() {
        let Some(lab) = start().await else { return };
        let machine = &lab.machines[0];
        let release = || {
            let (response, _) = lab.request(machine, SHOP, "/release", "")?;
            let body = response.lines().last().filter(|_| response.starts_with("HTTP/1.0 200"));
            Ok(body.map(str::to_owned).ok_or(response.clone())?)
        };
        eventually("the site", release);
        assert!(
            machine
                .sh("skep image update --stack shop")
                .starts_with("No new images for 2 services")
        );

        let tasks = machine.sh("skep service ps --quiet shop_web");
        machine.sh(WRAP_IN_INDEX);
        machine.sh("skep up --quiet -p shop; skep image update --stack shop");
        assert_eq!(machine.sh("skep service ps --quiet shop_web"), tasks);

        load::without_failure(
            |_| release().map(drop),
            || {
                publish(machine, WEB, "broken");
                machine.refuses("skep image update shop_web", 3, "was rolled back");
                machine.sh_until("skep doctor", "it has failed before");
                let said = machine.sh("skep up --quiet -p shop");
                assert!(said.contains("shop_web keeps its image"), "{said}");

                publish(machine, DATABASE, "second");
                publish(machine, WEB, "second");
                let updated = machine.sh("skep image update shop_db");
                assert!(updated.contains("after a backup"), "{updated}");
                // Only its window updates the site.
                eventually("the new site", || {
                    release().ok().filter(|release| release == "second").ok_or("the old one")
                });
            },
        );
        assert_eq!(machine.sh(FORMAT), "second");

        machine.sh("skep exec shop_db /busybox touch /data/last-write");
        publish(machine, DATABASE, "broken");
        let (code, output) = machine.try_sh("skep image update shop_db");
        assert!(code == 3 && output.contains("It was not rolled back"), "{output}");
        machine.sh_until("skep doctor; true", "skep volume restore");
        for command in output.lines().filter(|line| line.starts_with("  skep ")) {
            machine.sh(command);
        }
        machine.sh_until("skep exec shop_db /busybox ls /data", "last-write");
        assert_eq!(machine.sh(FORMAT), "second");
        // The checks have asked with HEAD.
        machine.sh("grep -a 'HEAD /v2/web/manifests/latest ' registry.log");
    }
}
