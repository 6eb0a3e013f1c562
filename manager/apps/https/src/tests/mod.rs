//! Both loops with the real store, in virtual time.

mod adoption;
mod ca;
mod cloudflare;
mod dashboards;
mod delivery;
mod dns;
mod imports;
mod limits;
mod name_servers;
mod orders;
mod reservations;
mod route_options;
mod routes;
mod world;
