create table if not exists migrations (release int primary key);
insert into migrations values (:release) on conflict do nothing;
