insert into cities values ('Lima');
