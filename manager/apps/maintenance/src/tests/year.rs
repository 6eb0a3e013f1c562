//! A year of windows. Registries fail, withdraw images and rebuild indexes, a mirror lags, and a
//! login expires. Each morning, the user's expectations are checked.

use rand::RngExt as _;
use skep_objects::labels::VOLUME_BACKUP;
use skep_proto::skep::NewImage;
use skep_records::image_updates::{digest_in, image_of};
use skep_volumes::testing::{CRASHING_DIGEST, of_project, service};

use super::{images::*, new_digests::with_login, *};

const SERVICES: [(&str, &str); 3] = [("shop_web", WEB), ("shop_worker", WEB), ("db", DB)];
const WINDOWS_MAX: u32 = 3;

struct Year {
    swarm: Swarm,
    rng: StdRng,
    /// The digests that each tag has had and that were not withdrawn, the newest last.
    published: BTreeMap<&'static str, Vec<String>>,
    /// For each service, the windows since it had the good image of its tag.
    behind: BTreeMap<&'static str, u32>,
    /// The digest that each tag had when its registry last answered.
    seen: BTreeMap<&'static str, String>,
}

impl Year {
    async fn new(seed: u64) -> Year {
        let database = service("db").image(&image(DB, "a")).label(&format!("{VOLUME_BACKUP}=off"));
        let swarm = Swarm::with_image(database.label("skep.sticky=true").label(WINDOW)).await;
        for name in ["shop_web", "shop_worker"] {
            swarm.create(with_login(of_project(name).image(&image(WEB, "a")).label(WINDOW))).await;
        }
        swarm.describe("a", 0);
        let published = [WEB, DB].map(|tag| (tag, vec![digest("a")])).into();
        Year {
            swarm,
            rng: StdRng::seed_from_u64(seed),
            published,
            behind: BTreeMap::new(),
            seen: [].into(),
        }
    }

    /// The day on which the image of a digest was built.
    fn built(&self, digest: &str) -> i64 {
        self.swarm.outside().details[digest].created_at.unwrap()
    }

    fn running(&self, name: &str) -> i64 {
        self.built(digest_in(image_of(self.swarm.service(name).task_spec())))
    }

    fn change_registry(&mut self, day: i64) {
        let tag = if self.rng.random_bool(0.7) { WEB } else { DB };
        let current = self.published[tag].last().unwrap().clone();
        let mut publish = |start: &str, built: i64| {
            let digest = digest(&format!("{start}{day:04}"));
            self.swarm.describe(&digest, built);
            self.published.get_mut(tag).unwrap().push(digest);
        };
        let built = self.swarm.outside().details[&current].created_at.unwrap();
        match self.rng.random_range(0..100) {
            0..3 => publish("600d", day),
            3 if tag == WEB => publish(CRASHING_DIGEST, day),
            4..8 => publish(&current[.."sha256:dead".len()], built),
            8 if self.published[tag].len() > 1 => drop(self.published.get_mut(tag).unwrap().pop()),
            9 => drop(self.swarm.outside().mirrored_digests.insert(tag.into(), current)),
            10..12 => self.swarm.outside().is_registry_down = true,
            12 => {
                let mut outside = self.swarm.outside();
                (outside.refuses_logins, outside.refuses_anonymous) = (true, self.rng.random());
            }
            13..33 => {
                let mut outside = self.swarm.outside();
                (outside.is_registry_down, outside.refuses_anonymous) = (false, false);
            }
            _ => {}
        }
        self.swarm.push(tag, self.published[tag].last().unwrap());
    }

    async fn live(&mut self, day: i64) {
        self.change_registry(day);
        let before = SERVICES.map(|(name, _)| (self.running(name), self.newest_task(name)));
        let is_down = self.swarm.outside().is_registry_down;
        let is_reachable = !is_down && !self.swarm.outside().refuses_anonymous;
        self.swarm.next_window().await;

        let items = self.swarm.fake.decide(skep_doctor::for_notifications).unwrap().items;
        assert_eq!(self.running("shop_web"), self.running("shop_worker"), "day {day}");
        for ((name, tag), (ran, task)) in SERVICES.into_iter().zip(before) {
            let digest = self.published[tag].last().unwrap();
            let (wanted, runs) = (self.built(digest), self.running(name));
            let id = self.swarm.service(name).id.clone();
            let alarm = items.iter().find(|item| item.object_ids.contains(&id));
            let record = skep_records::get::<NewImage>(&self.swarm.store.view(), &[&id]);
            let what = format!(
                "day {day}: {name} has {runs} after {ran}, not {wanted}; {alarm:?}, {record:?}"
            );
            if wanted == ran && !is_down {
                assert_eq!(self.newest_task(name), task, "it has restarted; {what}");
            }
            if is_down || tag == DB {
                assert!(runs >= ran, "it has gone back; {what}");
            }
            if runs == wanted && is_reachable {
                assert!(alarm.is_none(), "nothing is wrong; {what}");
            }
            let behind = self.behind.entry(name).or_default();
            let is_behind = runs != wanted && !digest.contains(CRASHING_DIGEST);
            // During an outage, Skep can know no more than the mirror, unless it has seen more.
            let knows_only_mirror = is_down
                && self.swarm.outside().mirrored_digests.contains_key(tag)
                && self.seen.get(tag) != Some(digest);
            *behind = if is_behind && !knows_only_mirror { *behind + 1 } else { 0 };
            if is_reachable {
                self.seen.insert(tag, digest.clone());
            }
            assert!(*behind <= WINDOWS_MAX || alarm.is_some(), "nobody was told; {what}");
        }
    }

    fn newest_task(&self, name: &str) -> Option<(i64, i32)> {
        self.swarm.tasks(name).iter().map(|task| skep_objects::task::created_at(task)).max()
    }
}

async fn run(seed: u64, days: i64) {
    println!("seed {seed}");
    let mut year = Year::new(seed).await;
    for day in 1..=days {
        year.live(day).await;
    }
}

#[tokio::test(start_paused = true)]
async fn each_service_has_the_newest_good_image_or_somebody_was_told() {
    run(1, 120).await;
}

#[test]
#[ignore = "takes long; run it with: cargo test --profile sim -p skep-maintenance -- --ignored many_years"]
fn many_years() {
    let number = |name, default| std::env::var(name).map_or(default, |it| it.parse().unwrap());
    for seed in number("SKEP_FIRST_SEED", 1)..=number("SKEP_LAST_SEED", 500) {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().start_paused(true).build().unwrap().block_on(run(seed, 365));
    }
}
