-- Tables by name, with the publication and the snapshot of this statement. It locks no table, so it never waits for DDL.
--
-- $1, $2, $3: the index, schema and name of each candidate. $4: the stamp that the caller knows for each index.
-- $5: the publication. $6: the encoding of the description.
--
-- A stamp is cheap, and changes whenever the description does. Only a table with another stamp is described.
with publication as (
    select oid, xmin::text::oid as version, puballtables, pubviaroot, pubinsert and pubupdate and pubdelete and pubtruncate as is_whole,
        coalesce(to_jsonb(p) ->> 'pubgencols' = 's', false) as has_generated
    from pg_publication p where pubname = $5::text::name
), found as (
    select w.index, c.*
    from unnest($1::int4[], $2::text[], $3::text[]) with ordinality as w(index, schema, name, rank)
    cross join lateral (
        select w.rank, c.oid, n.nspname, c.relname, c.relkind, c.relnatts, c.relispartition, c.relhassubclass,
            coalesce(has_schema_privilege(n.oid, 'usage') and has_any_column_privilege(c.oid, 'select'), false) as is_readable,
            pg_has_role(c.relowner, 'usage') as is_owned, row_security_active(c.oid) as hides_rows
        from pg_namespace n join pg_class c on c.relnamespace = n.oid
        where n.nspname = w.schema::name and c.relname = w.name::name and c.relkind in ('r', 'p') offset 0) c
), stamped as (
    select c.*, x.*, md5(concat_ws(' ', c.oid, c.nspname, c.is_readable, c.is_owned, c.hides_rows, x::text, a.version,
        (select string_agg(concat_ws(':', n.xmin, n.relfilenode,
                    case when n.relispartition then (select min(xmin::text) from pg_inherits where inhrelid = n.oid) end,
                    (select sum(xmin::text::int8) from pg_index where indrelid = n.oid)), ',')
         from pg_class n where n.oid = any(x.nodes)),
        case when x.types is not null then
            (select sum(xmin::text::int8) from pg_enum where enumtypid = any(x.types)) end,
        case when x.types is not null then
            (select sum((select sum(xmin::text::int8) from pg_attribute where attrelid = t.typrelid and attnum > 0))
             from pg_type t where t.oid = any(x.types)) end,
        (select version from publication))) as stamp
    from found c
    cross join lateral (
        select sum(xmin::text::int8) as version, array_agg(atttypid) filter (where atttypid >= 16384) as types
        from pg_attribute where attrelid = c.oid and attnum > 0) a
    cross join lateral (
        select
            -- The table and its partitions at all levels.
            case when c.relkind = 'p' then array(
                with recursive tree(id) as (
                    select c.oid union all select child from tree, unnest(array(select inhrelid from pg_inherits where inhparent = id)) child)
                select id from tree order by id) else array[c.oid] end as nodes,
            -- The user-defined types in its columns, at any depth.
            case when a.types is not null then array(
                with recursive used(id) as (
                    select unnest(a.types)
                    union
                    select part from used, unnest((
                        select array[t.typbasetype, t.typelem]
                            || array(select atttypid from pg_attribute where attrelid = t.typrelid and attnum > 0)
                            || array(select rngsubtype from pg_range where rngtypid = t.oid)
                        from pg_type t where t.oid = id)) part
                    where part >= 16384)
                select id from used order by id) end as types,
            -- What publishes the table, and then each table above it: the OID of an entry, 0 for nothing, -1 for a filter.
            -- The casts keep the planner from reading all of the publication's entries for each table.
            array(
                select coalesce(
                    (select case when /*FILTER*/ then -1 else r.oid::int8 end
                     from pg_publication_rel r where r.prrelid = line.id and r.prpubid::int8 = p.oid::int8),
                    /*SCHEMA*/,
                    case when p.puballtables then p.oid::int8 else 0 end)
                from publication p, unnest(
                    case when c.relispartition then array(select relid::oid from pg_partition_ancestors(c.oid)) else array[c.oid] end) line(id)
            ) as entries,
            -- SET SCHEMA updates a table's dependency on its schema, which other DDL leaves alone.
            (select sum((
                    select sum(xmin::text::int8) from pg_depend
                    where classid = 'pg_class'::regclass and objid = line.id and refclassid::int8 = 'pg_namespace'::regclass::int8))
             from publication p, unnest(
                 case when c.relispartition then array(select relid::oid from pg_partition_ancestors(c.oid)) else array[c.oid] end) line(id)
             where /*SCHEMA*/ is not null) as placement,
            c.relkind = 'r' and c.relhassubclass and exists (select from pg_inherits where inhparent = c.oid offset 0) as is_inherited
        offset 0) x
    offset 0
)
select txid_current_snapshot()::text, p.version, p.pubviaroot, p.is_whole, p.has_generated, c.index, c.stamp,
    case when c.stamp <> ($4::text[])[c.index + 1] then convert_to(json_build_object(
        'oid', c.oid::int8, 'name', c.nspname || '.' || c.relname, 'quoted', format('%I.%I', c.nspname, c.relname),
        'is_partitioned', c.relkind = 'p', 'is_inherited', c.is_inherited, 'is_readable', c.is_readable, 'is_owned', c.is_owned,
        'hides_rows', c.hides_rows, 'last_column', c.relnatts, 'entries', c.entries, 'placement', c.placement,
        'is_listed', exists (select from pg_publication_rel where prrelid = c.oid and prpubid::int8 = p.oid::int8 offset 0),
        -- The replica identity's index, or else the primary key, or else a unique index without nulls.
        'key', (
            select json_build_object('names', k.names, 'is_deferred', not i.indimmediate)
            from pg_index i cross join lateral (
                select array_agg(a.attname order by part.place) as names, bool_and(a.attnotnull and a.attgenerated = '') as is_plain
                from unnest(i.indkey) with ordinality as part(number, place)
                join pg_attribute a on a.attrelid = c.oid and a.attnum = part.number and part.place <= i.indnkeyatts) k
            where i.indrelid = c.oid and i.indisunique and i.indisvalid and i.indpred is null and i.indexprs is null and k.is_plain
            order by i.indisreplident desc, i.indisprimary desc, i.indexrelid limit 1),
        'columns', array(
            select json_build_object(
                'name', a.attname, 'number', a.attnum, 'declared', array[a.atttypid::int8, a.atttypmod], 'version', a.xmin::text::int8,
                'generated', case a.attgenerated when '' then null when 's' then 'stored' else 'virtual' end,
                'labels', (
                    select md5(string_agg(enumlabel, ',' order by e.oid)) from pg_type t, pg_enum e
                    where t.oid = a.atttypid and e.enumtypid = any(array[t.oid, t.typelem, t.typbasetype])),
                'is_filled', a.attnotnull or exists (
                    select from pg_attribute where attrelid = any(c.nodes) and attname = a.attname and atthasmissing offset 0))
            from pg_attribute a where a.attrelid = c.oid and a.attnum > 0 and not a.attisdropped order by a.attnum),
        'nodes', array(
            select json_build_object(
                'oid', n.oid::int8, 'file', n.relfilenode::int8, 'is_leaf', n.relkind <> 'p',
                'quoted', format('%I.%I', (select nspname from pg_namespace where oid = n.relnamespace), n.relname),
                'is_logged', n.relpersistence = 'p' and n.relkind <> 'f',
                'link', coalesce(link.version::text::int8, 0),
                -- ATTACH PARTITION updates every column, so one that is as old as the system columns proves PARTITION OF.
                'is_born', exists (
                    select from pg_attribute u, pg_attribute s
                    where u.attrelid = n.oid and u.attnum > 0 and not u.attisdropped and s.attrelid = n.oid and s.attnum = -1
                        and u.xmin = s.xmin and u.cmin = s.cmin and s.xmin = link.version offset 0),
                'logs_rows', n.relreplident = 'f',
                'identity', array(
                    select a.attname from pg_index i, pg_attribute a
                    where i.indrelid = n.oid and i.indisvalid and i.indimmediate
                        and (n.relreplident = 'd' and i.indisprimary or n.relreplident = 'i' and i.indisreplident)
                        and a.attrelid = n.oid and a.attnum = any((i.indkey::int2[])[0:i.indnkeyatts - 1])),
                'generated', array(
                    select distinct case attgenerated when 's' then 'stored' else 'virtual' end
                    from pg_attribute where attrelid = n.oid and attgenerated <> '' and not attisdropped))
            from pg_class n left join lateral (
                select xmin as version from pg_inherits where inhrelid = n.oid and n.oid <> c.oid limit 1) link on true
            where n.oid = any(c.nodes) order by n.oid),
        'types', array(
            select json_build_object('oid', t.oid::int8, 'is_enum', t.typtype = 'e', 'parts', case t.typtype
                when 'e' then array(select json_build_array(oid::int8, enumlabel) from pg_enum where enumtypid = t.oid order by oid)
                else array(
                    select json_build_array(attnum, atttypid::text) from pg_attribute
                    where attrelid = t.typrelid and attnum > 0 order by attnum) end,
                'is_nested', t.oid in (
                    with recursive nested(id) as (
                        select part from pg_type o, unnest(
                            array(select atttypid from pg_attribute where attrelid = o.typrelid and attnum > 0)
                            || array(select rngsubtype from pg_range where rngtypid = o.oid)) part
                        where o.oid = any(c.types)
                        union
                        select part from nested, unnest((select array[typbasetype, typelem] from pg_type where oid = id)) part)
                    select id from nested))
            from pg_type t where t.oid = any(c.types) and t.typtype in ('e', 'c'))
    )::text, $6::text::name) end
from (select) one left join publication p on true left join stamped c on true
order by c.rank
