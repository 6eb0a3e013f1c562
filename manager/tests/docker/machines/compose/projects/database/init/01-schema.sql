create table cities (name text);
