alter system set max_connections = 300;
alter system set wal_level = logical;
create role app login password 'app';
create role auditors;
create role reader login password 'reads' in role auditors;
alter role app set statement_timeout = '1min';
create database blog owner app encoding 'LATIN1' template template0;
create database "an odd name-ß";

\connect shop
create extension unaccent;
create extension pg_trgm;
create table orders (id int primary key, note text);
insert into orders values (1, 'Zoë 🐝'), (2, '-- Skep file: pg_hba.conf'), (3, E'a\r\nb');
create table größen (id int primary key, picture bytea);
insert into größen values (1, decode(repeat('00ff27', 10000000), 'hex'));
create index on orders using gin (note gin_trgm_ops);
create index on orders (lower(note));
create view notes as select note from orders;
create procedure forget() language sql as 'delete from public.orders';
create function shout(text) returns text language plpgsql immutable as 'begin return upper($1); end';
create unique index on orders (shout(note));
grant select on orders to app, auditors;

\connect blog
set client_encoding = 'UTF8';
create table posts (id serial primary key, title text);
insert into posts (title) values ('Grüße');
