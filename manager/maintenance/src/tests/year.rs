//! A year of windows. Registries fail, withdraw images and rebuild indexes, a mirror lags, and a
//! login expires. Each morning, the user's expectations are checked.

use rand::Rng as _;
use skep_objects::labels::VOLUME_BACKUP;
use skep_resources::image_updates::{digest_in, image_of};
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
}

impl Year {
    async fn new(seed: u64) -> Year {
        let database = service("db").image(&image(DB, "a")).label(&format!("{VOLUME_BACKUP}=off"));
        let swarm = Swarm::with_image(database.label(WINDOW)).await;
        for name in ["shop_web", "shop_worker"] {
            swarm.create(with_login(of_project(name).image(&image(WEB, "a")).label(WINDOW))).await;
        }
        swarm.describe("a", 0);
        let published = [WEB, DB].map(|tag| (tag, vec![digest("a")])).into();
        Year { swarm, rng: StdRng::seed_from_u64(seed), published, behind: BTreeMap::new() }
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

        let items = self.swarm.fake.decide(skep_findings::for_notifications).unwrap().items;
        assert_eq!(self.running("shop_web"), self.running("shop_worker"), "day {day}");
        for ((name, tag), (ran, task)) in SERVICES.into_iter().zip(before) {
            let digest = self.published[tag].last().unwrap();
            let (wanted, runs) = (self.built(digest), self.running(name));
            let id = self.swarm.service(name).id.clone();
            let alarm = items.iter().find(|item| item.object_ids.contains(&id));
            let what = format!("day {day}: {name} has {runs} after {ran}, not {wanted}; {alarm:?}");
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
            *behind = if is_behind { *behind + 1 } else { 0 };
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

#[tokio::test(start_paused = true)]
#[ignore = "takes long; run it with: cargo test -p skep-maintenance -- --ignored many_years"]
async fn many_years() {
    for seed in 1..=500 {
        run(seed, 365).await;
    }
}
