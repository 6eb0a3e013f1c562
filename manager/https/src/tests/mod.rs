//! Both loops with the real store, in virtual time.

mod ca;
mod imports;
mod orders;
mod routes;
mod world;
