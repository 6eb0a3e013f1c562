create database blog character set latin1;
create database `odd name-ß`;
create user reader@'10.%' identified by 'reads';
create role auditor;
grant select on blog.* to auditor;
grant auditor to reader@'10.%';
/*M! set default role auditor for reader@'10.%' */;
/*!80000 set default role auditor to reader@'10.%' */;
/*!80000 set persist max_connections = 77 */;
grant all on blog.* to app@'%';

alter database shop character set utf8mb4;
use shop;
create table orders (id int primary key, note varchar(40), code varchar(40) as (lower(note)), key (code));
/*!80013 create index by_length on orders ((length(note))) */;
insert into orders (id, note) values (1, 'Zoë 🐝'), (2, '-- Skep lacks: nothing'), (3, 'a\r\nb');
create table größen (id int primary key, picture longblob);
insert into größen values (1, unhex(repeat('00ff27', 10000000)));
/*M! create table prices (cents int) with system versioning */;
/*M! insert into prices values (1) */;
/*M! update prices set cents = 2 */;
create table sessions (id int) engine = memory;
create table temporary_grant (id int);
grant select on shop.größen to reader@'10.%';
grant select on shop.temporary_grant to reader@'10.%';
drop table temporary_grant;
create table blog.posts (id int primary key, order_id int, foreign key (order_id) references shop.orders (id));
insert into blog.posts values (1, 1);
create table `odd name-ß`.t (id int);

delimiter //
create definer = app@'%' function twice(n int) returns int deterministic
begin
  -- A comment in a routine.
  return 2 * n;
end//
create definer = app@'%' procedure count_orders() select count(*) from orders//
create trigger noted before insert on orders for each row set new.note = trim(new.note)//
delimiter ;
create definer = app@'%' view a_doubled as select twice(id) as id from orders;
create definer = app@'%' view b_on_view as select id from a_doubled;
create event yearly on schedule every 1 year starts '2037-01-01' do delete from sessions;
