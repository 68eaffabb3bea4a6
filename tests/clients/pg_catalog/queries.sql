-- classes
select relname, relkind, relnatts, relhasindex, relhasrules, relpersistence, relreplident, relam, relispartition, reloptions,
       pg_get_userbyid(relowner), obj_description(oid, 'pg_class'), oid::regclass::text, reltype::regtype::text, pg_table_is_visible(oid)
from pg_class where relnamespace = 'shop'::regnamespace order by 1;

-- attributes
select attname, attnum, atttypid, atttypmod, attlen, attndims, attbyval, attalign, attstorage, attnotnull, atthasdef, attidentity,
       attgenerated, attcollation, format_type(atttypid, atttypmod), col_description(attrelid, attnum)
from pg_attribute where attrelid in ('shop.orders'::regclass, 'shop."order"'::regclass) and attnum > 0 order by 1;

-- keys
select conname, contype, conkey, indkey, indkey::int2[], indkey[0], indclass, indcollation, indoption, indisprimary,
       pg_get_constraintdef(k.oid), pg_get_indexdef(indexrelid), pg_get_indexdef(indexrelid, 1, true)
from pg_constraint k join pg_index on indexrelid = conindid where connamespace = 'shop'::regnamespace order by 1;

-- types
select t.oid, t.typname, t.typlen, t.typcategory, t.typinput, a.typname, a.oid::regtype, p.proname
from pg_type t join pg_type a on a.oid = t.typarray join pg_proc p on p.oid = a.typreceive where t.typtype = 'b' order by 1;

-- convenience views
select * from pg_tables natural join (select schemaname, tablename, indexname, indexdef from pg_indexes) i
where schemaname in ('shop', 'hr') order by 1, 2;

-- information_schema tables
select * from information_schema.tables where table_schema = 'shop' and table_type <> 'VIEW' order by table_name;

-- information_schema columns
select * from information_schema.columns where table_schema = 'shop' and table_name like 'order%' order by table_name, ordinal_position;

-- information_schema keys
select * from information_schema.table_constraints join information_schema.key_column_usage using (constraint_schema, constraint_name)
where constraint_schema = 'shop' order by constraint_name, ordinal_position;

-- row comparison in a join
select c.column_name, e.data_type from information_schema.columns c left join information_schema.element_types e
  on (c.table_schema, c.table_name, 'TABLE', c.dtd_identifier) = (e.object_schema, e.object_name, e.object_type, e.collection_type_identifier)
where c.table_name = 'orders' order by 1;

-- session
select current_user, session_user, user, current_catalog, current_database(), current_schema, current_schemas(true),
       current_setting('max_index_keys')::int, current_setting('no.such', true), split_part(version(), ' ', 1), pg_is_in_recovery();

-- names and OIDs
select 'pg_class'::regclass, 1259::regclass, 0::regtype, 'int[]'::regtype, 'timestamp(3) with time zone'::regtype::oid,
       '"char"'::regtype, to_regclass('shop.missing'), format_type(1043, 14), format_type(1231, 786438), format_type(1, null),
       parse_ident('A."b.C"'), quote_ident('order'), format('%I.%I %L %s%%', 'a b', 'c', 'it''s', 1), pg_size_pretty(123456789::int8);

-- privileges
select has_table_privilege('shop.orders', 'select'), has_schema_privilege(current_user, 'shop', 'usage'),
       has_column_privilege('shop.orders', 'id', 'select'), has_table_privilege(1::oid, 'select');

-- correlated subqueries
select relname, (select count(*) from pg_attribute where attrelid = c.oid and attnum > 0),
       array(select attname from pg_attribute where attrelid = c.oid and attnum > 0 order by attnum desc limit 2 offset 1),
       case when exists (select from pg_index where indrelid = c.oid and (select indnatts < c.relnatts - 1)) then 'wide' end,
       relnatts >= all (select relnatts from pg_class where relnamespace = c.relnamespace)
from pg_class c where relnamespace = any (select oid from pg_namespace where nspname ~ '^(shop|hr)$') order by 1;

-- lateral
select conname, k.*, a.attname from pg_constraint, unnest(conkey) with ordinality k(number, place)
left join lateral (select attname from pg_attribute where attrelid = conrelid and attnum = number and atttypid = 25) a on true
where connamespace = 'shop'::regnamespace order by 1, place;

-- set-returning functions
select unnest(indkey), generate_subscripts(indkey, 1), generate_series(5, 1, -2), (information_schema._pg_expandarray(indkey)).n
from pg_index where indrelid = 'shop.orders'::regclass;

-- functions in FROM
select i, trim(s[i]) from string_to_array(current_setting('search_path'), ',') s, generate_series(array_lower(s, 1), array_upper(s, 1)) i;

-- recursion
with recursive related(oid) as (
    select 'int2vector'::regtype::oid
    union select unnest(array[typelem, typarray]) from pg_type join related using (oid))
select oid::regtype from related order by related.oid;

-- windows
select attname, row_number() over (partition by attlen order by attname desc), rank() over (order by attlen),
       dense_rank() over (order by attlen), sum(attnum) over (order by attlen), count(*) over ()
from pg_attribute where attrelid = 'shop.orders'::regclass and attnum > 0 order by attnum;

-- grouping
select attlen > 0 as fixed, count(*), count(distinct attalign), min(attname::text), sum(attnum::int8 * 5000), bool_or(attnotnull),
       string_agg(attname, ', ' order by attnum desc) filter (where attnum < 9), array_agg(distinct attlen)
from pg_attribute where attrelid = 'shop.orders'::regclass and attnum > 0 group by fixed having count(*) > 1 order by max(attnum);

-- aggregates of no rows
select count(*), max(oid), array_agg(enumlabel), sum(1) from pg_enum;

-- distinct on
select distinct on (attlen) attlen, attname from pg_attribute where attrelid = 'shop.orders'::regclass and attnum > 0
order by attlen, attname desc fetch first 3 rows only;

-- outer joins
select current_user, * from (values (1, 'a'), (2, 'b'), (null, 'c')) a(k, x) full join (values (2, 'd'), (3, 'e'), (null, 'f')) b(k, y) using (k)
right join ((values ('a'), ('e'), ('f'), ('z')) c(z) left join pg_am on amname = z) on z in (x, y) order by k desc nulls last, z;

-- set operations
(select null as n, current_user union all select unnest(array[1, 1, 1, 2, 3]), 'x' except all select 1::int8, 'x')
union all (select 4, 'y' intersect select 4, 'y') order by n nulls first;

-- three-valued logic
select current_user, n in (1, null), n not in (1, 3, 4, 5, 6), n in (select unnest(array[2, null])), n = any ('{}'), n <> all ('{1,NULL}'),
       (n, 1) in (values (1, 1), (2, null)), n is distinct from 1 and n > 1, (n = 1) is not false, n between 2 and 3 or null,
       (n, 1) = (1, 1), (n, 1) <> (1, 2), nullif(n, 1), coalesce(n, 0), greatest(n, 2), n isnull
from (values (1), (2), (null)) v(n);

-- strings
select current_user, s like 'a\_%', s ilike 'A#_B%' escape '#', s similar to '(a|x)_b%', s not like all (array['x%', '%z']),
       s operator(pg_catalog.~) '^a' collate pg_catalog.default, substring(s from 2 for 3), substring(s from '_(.)'), substr(s, 0, 3),
       left(s, -1), right(s, 2), position('é' in s), trim(both 'a' from s), trim(leading from ' x'), replace(s, '_', '--'),
       regexp_replace(s, '([ab])', '<\1>', 'g'), translate(s, 'a_', 'A'), concat_ws('|', s, null, 1), s || 1, E'a\tb'
from (values ('a_b.é')) v(s);

-- arrays and JSON
select current_user, a, a[2:3], a || 'x'::text, a || '{"y z"}', array_position(a, 'NULL'), array_to_string(a, ',', '-'), a @> '{""}',
       array_remove(a, null), array[]::int[], json_build_object('a', a, 'n', 1), row_to_json(v), row(1, 'a b', null)::text
from (values (array['', 'NULL', null, 'q"\'])) v(a);

-- arithmetic
select current_user, (786438 - 4) >> 16 & 65535, -7 / 2, 7 % 3, 2.5, -0.00125, 1.5::float8 * 2, abs(-3), 3000000000 + 1, '1'::bool;

-- system functions beside a table
select split_part(version(), ' ', 1), current_setting('max_index_keys'), current_database()::text, count(*) from hr.staff;
