//! The versions of databases, on which the format of their files depends.

use crate::ImageConfig;

/// The variable in which the official image of a database has its version, the database, and how
/// many numbers of the version its files depend on.
const VERSIONS: [(&str, &str, usize); 10] = [
    ("PG_MAJOR", "PostgreSQL", 1),
    ("MYSQL_VERSION", "MySQL", 2),
    ("MARIADB_VERSION", "MariaDB", 2),
    ("MONGO_MAJOR", "MongoDB", 2),
    ("REDIS_VERSION", "Redis", 1),
    ("VALKEY_VERSION", "Valkey", 1),
    ("CASSANDRA_VERSION", "Cassandra", 1),
    ("COUCHDB_VERSION", "CouchDB", 1),
    ("INFLUXDB_VERSION", "InfluxDB", 1),
    ("RABBITMQ_VERSION", "RabbitMQ", 2),
];

/// The beginning of the number that follows `pgdg` in the version of PostgreSQL's package, and
/// the release of Debian that it stands for.
const DEBIAN_RELEASES: [(&str, &str); 6] = [
    ("90", "stretch"),
    ("10", "buster"),
    ("11", "bullseye"),
    ("12", "bookworm"),
    ("13", "trixie"),
    ("14", "forky"),
];

impl ImageConfig {
    /// Such as "Redis 7" or "PostgreSQL 17 on Debian bookworm"; `None` if this is not the image of
    /// a known database. The order in PostgreSQL's text indexes depends on the C library.
    pub fn database_version(&self) -> Option<String> {
        let version = major_version(&self.env).or_else(|| postgres_in_path(&self.env))?;
        Some(match debian_release(&self.env) {
            Some(release) => format!("{version} on Debian {release}"),
            None => version,
        })
    }
}

fn value<'e>(env: &'e [String], variable: &str) -> Option<&'e str> {
    env.iter().find_map(|entry| entry.strip_prefix(variable)?.strip_prefix('='))
}

fn debian_release(env: &[String]) -> Option<&str> {
    let number = value(env, "PG_VERSION")?.split_once("pgdg")?.1.split('+').next()?;
    let known = DEBIAN_RELEASES.iter().find(|(start, _)| number.starts_with(start));
    Some(known.map_or(number, |(_, name)| name))
}

/// Some images that are built on PostgreSQL have its version only there.
fn postgres_in_path(env: &[String]) -> Option<String> {
    let mut folders = value(env, "PATH")?.split(':');
    let version = folders.find_map(|folder| folder.strip_prefix("/usr/lib/postgresql/"))?;
    Some(format!("PostgreSQL {}", version.strip_suffix("/bin")?))
}

fn major_version(env: &[String]) -> Option<String> {
    VERSIONS.iter().find_map(|(variable, database, count)| {
        let value = value(env, variable)?;
        // Debian's versions may begin with an epoch.
        let version = value.split_once(':').map_or(value, |(_, version)| version);
        let numbers = version.split(|c: char| !c.is_ascii_digit()).take(*count);
        Some(format!("{database} {}", Vec::from_iter(numbers).join(".")))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_variables_of_an_image_give_its_major_version() {
        for (entry, expected) in [
            ("PG_MAJOR=17", Some("PostgreSQL 17")),
            ("MARIADB_VERSION=1:11.4.2+maria~ubu2404", Some("MariaDB 11.4")),
            ("MYSQL_VERSION=8.4.3-1.el9", Some("MySQL 8.4")),
            ("REDIS_VERSION=7.2.4", Some("Redis 7")),
            ("PG_MAJOR=17 PG_VERSION=17.5-1.pgdg120+1", Some("PostgreSQL 17 on Debian bookworm")),
            ("PG_MAJOR=17 PG_VERSION=17.9-1.pgdg12+1", Some("PostgreSQL 17 on Debian bookworm")),
            ("PG_MAJOR=17 PG_VERSION=17.9-1.pgdg13+1", Some("PostgreSQL 17 on Debian trixie")),
            ("PG_MAJOR=17 PG_VERSION=17.9", Some("PostgreSQL 17")),
            ("PATH=/bin:/usr/lib/postgresql/16/bin", Some("PostgreSQL 16")),
            ("PG_MAJOR_OLD=16", None),
            ("NGINX_VERSION=1.27.0", None),
        ] {
            let env = entry.split(' ').map(str::to_owned).collect();
            let config = ImageConfig { env, ..Default::default() };
            assert_eq!(config.database_version().as_deref(), expected, "{entry}");
        }
    }
}
