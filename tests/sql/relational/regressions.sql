-- Queries that once differed from PostgreSQL or were refused, one per line. Each must give PostgreSQL's rows.

-- Windows over rows in the opposite order
select id, array_agg(id) over (order by id), array_agg(id) over (order by id desc) as back from a
select id, array_agg(x) over (partition by k order by id rows between 1 preceding and 1 following) from a
select id, sum(case id % 3 when 0 then 1e17 when 1 then 1 else -1e17 end::float8) over (order by id desc) from a
select string_agg(id::text, ',' order by id desc), array_agg(id order by id) from a
select k, string_agg(id::text, ',' order by id) from a group by k
select max(nullif(id, 0)) over (order by id rows between unbounded preceding and 1 preceding) as m from a order by m
select count(*) over (order by id rows between 2 preceding and 1 preceding) as n, id from a order by n, id
select id, last_value(id) over (order by id rows between current row and 2 following) from a order by id limit 2

-- Functional dependencies
select g.k, b.id from (select k from a group by k) g, b group by g.k, b.id order by 1, 2 desc
select k, count(*) from (select g.k, b.id from (select k from a group by k) g, b group by g.k, b.id) q group by k
select a.id from a left join (select g.k, b.id from (select k from a group by k) g, b group by g.k, b.id) q on q.k = a.k
select k, count(distinct e) from (select k, unnest(array[1, 2]) as e from a group by k) q group by k
select k, e from (select k, unnest(array[1, 2]) as e from a group by k) q order by k, e desc
select v::int, count(distinct m) from (select id / 10.0 as v, max(id) as m from a group by 1) q group by 1
select count(*) from (select id / 10.0 as v, max(id) as m from a group by 1) q group by v::int, m

-- Predicate pushdown
select * from a right join b on a.k = b.id where a.k = a.k
select a.id from a left join b on a.id = b.id where b.id is null and abs(a.id) < 99
select count(*) from a having (select count(*) from b) = 0
select * from (select count(*), 1 as one from a) q where one = 2
select * from (select k, 1 as one from a group by rollup (k)) q where one = 2
select a.id from a join b on a.id = b.id and 2 = a.k where a.k = 2
select * from (select id, null::bigint as low from a) q where id > low and id > 0
select * from (select v, count(*) over (partition by v::int) from (select id / 10.0 as v from a) r) q where v > 0.2
select x + 1 as x from (select x + 1 as x from (select id as x from a) q) q

-- Join keys, and orders and constants above joins
select a.id, b.id, c.id from a cross join b join c on c.id = a.id and a.k + b.k = c.k
select a.id, one from a left join (select id, 1 as one from b) q using (id) order by one, a.id
select one, count(*) from a full join (select id, 1 as one from b) q using (id) group by one
select a.k, b.id from b join a on a.k = b.k order by a.k, b.id desc
select a.id, count(*) over (partition by one) from a left join (select id, 1 as one from b where k = 2) q using (id)

-- Limit pushdown
select * from (select * from c order by x, id offset 2) q order by id desc
select k from b union all (select x from a order by -id offset 2)
select k, count(*) over () from a group by k order by k limit 2
select -k as k from (select distinct k from a) q order by 1 limit 1
select id, sum(s) over (order by id rows between current row and 1 following) from (select id, sum(id) over (order by id rows between current row and 1 following) s from (select id + 0 as id from a) r) q order by id limit 2

-- CASE as an element of an IN list
select id, x + 0 in (7, case when k > 2 then k when k > -9 then x end) from a
select id from a where id not in (7, 8, 9, case id % 2 when 0 then id when 1 then -1 end)
select id from (select id, case when id > 2 then id when id > 0 then 1 end as v from a) q where id in (7, 8, 9, v)

-- Empty scalar subqueries
select (select id from a where id < 0) is null, coalesce((select 1 from a where id < 0), 5)
select v from (select (select id from a where id < 0) as v union all select 1) q where v is null
select id from a where id not in ((select k from b where id < 0))

-- Sorts above unions whose inputs have constant or equal columns
select 2 as part, id from a union all select 1, id + 1000 from b order by part, id limit 1
select 1 as part, id + 1000 as id from a union all select 2, id from b order by part, id limit 2
(select x as id, x from c) union all select k, 10 as k from b order by x, 1 desc offset 2

-- Unions with an empty input
select id, k from a where false union all (select k, id from b order by id limit 3)

-- Outer references
select id from a group by rollup (id) having exists (select 1 from b where a.id is null)
select id, x in (select k from b union select k from c) from a where p or id in (select k from b union select k from c)
select a.id, v from a, lateral (select (select max(y) from b where b.k = a.k) as v) q
select a.id, q.* from a, b left join lateral (select a.k + b.k as v, c.id from c where c.k = a.k) q on q.id < b.id
select a.id, q.* from a, lateral (select count(*), 7 as seven from b where b.k = a.id) q
select a.id, q.* from a, lateral (select distinct k from b where b.id < a.id) q
select a.id, q.* from a, lateral (select distinct on (k) k, id from b where b.id > a.k order by k, id desc) q
select a.id, q.* from a, lateral (select k, grouping(k), count(*) from b where b.id > a.id + 2 group by rollup (k)) q
select a.id, q.* from a, lateral (select b.id, r.x from b full join (select * from c where c.k = a.k) r on r.id = b.id) q
select a.id, q.* from a, lateral (select b.id, r.x from (select * from c where c.k = a.k) r right join b on r.id = b.id) q
select id, (with recursive r(n) as (select a.k union select n + 1 from r where n < a.id) select sum(n) from r) from a
select id, (select * from (select id from b where b.id <> a.id order by id desc limit 3) q limit 1 offset 1) from a
select id, (select count(*) from b, lateral (select 1 from c where c.k = b.k and c.id > a.id) q) from a
select a.id, b.id from a left join b on exists (select 1 from c where c.id = a.id and c.k = b.k)
select a.id, b.id from a full join b on a.k = b.k and a.id > (select min(id) from c where c.k = b.k)
select count(*) from a group by rollup (abs((select max(y) from b where b.k = a.k)), p)
select a.id, v from a full join unnest(array[1, 99]) v on v = a.id

-- A lateral item in a subquery whose table has the name of one beside that subquery
select count(*) from a c cross join (select k from plain.c where exists (select 1 from generate_series(1, c.id % 4) g where g >= 3)) w
select c.id, z from a c cross join (select z from plain.c cross join lateral (select c.id + 1 as z) l) w
select c.id, z from a c, (select z from plain.c cross join unnest(array[id]) z) w

-- Subqueries in LIMIT and VALUES, and rows without columns
select id from a order by id desc limit (select count(*) / 2 from b) offset (select 1)
select * from (values (3 not in (select id from a)), ((select bool_or(p) from a))) v
select count(*) from (select from a except all select from b where k = 2) q
-- The whole row of a stored table keeps its column names
select to_jsonb(q) ->> 'id' from a q(z)

-- IN beside a scalar subquery that has no row, although its column is never null
select id from a where id not in (select (select count(*) from a where a.id = b.id having count(*) < 0) from b) or id < 0
select id, id in (select (select count(*) from a where a.id = b.id having count(*) < 0) from b) from a
select id, id in (select (select count(*) from a having count(*) < 0) from b) from a
select id from a where id not in (select n from (select (select count(*) from a where a.id = b.id having count(*) < 0) as n from b) s)
select id, n in (select id from a) from (select id, (select count(*) from a where a.id = b.id having count(*) < 0) as n from b) s
select id, (select count(*) from a having count(*) < 0) in (select id from b) from a

-- IN below OR, over a computed column with DISTINCT or OFFSET
select id from a where k in (select distinct k + 1 from c) or k = 1
select k from a group by k having count(x) in (select distinct max(k) over () as id from c order by id limit 1) or k = 1
select id from a where '' in (select min('a'::text) as s having 3 = max(0) order by s nulls first offset 2) or x = 1

-- IN below OR, over a computed group key or a set operation
select id from a where x in (select k + 1 from b group by k + 1) or x = 1
select id from a where x in (select k + 1 from b intersect select k + 2 from b) or x = 1

-- Windows and aggregates that sort by nested expressions
select id, count(*) over (order by abs(x) > 0) from a
select id, count(*) over (partition by 3 in (select b.id from c)) from b
select id, dense_rank() over (partition by id order by coalesce(y, abs(abs(id))) nulls first) from b
select array_agg(id order by (select b.id from c limit 1) > 0, id) from b

-- A window whose partition keys a filter makes equal
select id from a where (k, x) in (select coalesce(count(k), 2), count(x) from c where c.x = a.x except all select x, a.k from c where a.x >= k)

-- A sort by a constant, or by equal columns, that the optimizer loses track of
select y from (values (-1), (3)) z(x), lateral (select t, 2 as y from (select greatest(t, t) as t, - c.k as y from c) r where x >= y and t = r.t) l order by 1
(select a.id as y, id from a where a.p >= a.p) union all select count(*), 3 from a where a.k is distinct from 1 group by cube (k) having '2' <= k order by y, id nulls first

-- A computed group key in a row before IN
select (k, k) in (select r.id, 1 from a r) from b full join b q using (k) group by k
select k + 1 from b group by k + 1 having (k + 1, 1) in (select r.id, 1 from a r)
select k + 1 from b group by k + 1 order by (k + 1, 1) in (select r.id, 1 from a r), 1

-- An aggregate with FILTER over an aggregate that statistics can answer
select count(distinct id), count(id), sum(distinct id) filter (where id = 1) from (select count(*) as id from (values (1), (2)) r(y) where y is null) w
select count(*) filter (where n > 9) from (select count(*) as n from (values (1), (2)) r(y)) w

-- A RANGE frame beside its row, over null keys in several batches
select id, count(*) over (order by null::bigint range between 2 preceding and 1 preceding) from (select id from a union all select id from b) u
select id, sum(x) over (order by k desc range between 1 following and unbounded following) from a

-- A window over a key that a filter makes constant
select count(*) over (order by q.id desc nulls last) from (select coalesce(c.x, id) as id from c where c.t = c.t) q where 2 = q.id and id = q.id

-- A key that ROLLUP or CUBE repeats
select max(z.k) from a z join b using (id) group by cube (z.id, id)
select k, x, grouping(k, x), count(*) from a group by rollup (k, x, a.k)

-- A subquery that selects a cast of its correlated column
select id from a where s in (select b.k::text from b where a.id = b.k)
select id from c where n in (select b.k from b where c.id = b.k) or k > 3

-- JSON in a search is compared by value, and a JSON number is rounded to an integer
select id from a where to_jsonb(k) = any(array['1.0'::jsonb, '2.00'::jsonb])
select id, case to_jsonb(k) when '1.0' then 1 when '2.0'::jsonb then 2 end from a where k is not null
select id from a where to_jsonb(k) in ('1.0', '3.0')
select id, to_jsonb(k + 0.5)::int from a where k is not null

-- Rows and repeated keys in the ORDER BY of an aggregate
select array_agg(id order by (x, id)), array_agg(k order by (k, id) desc) from a
select array_agg(id order by (-id, id)), array_agg(k order by k, k, id) from a

-- Lists with nulls, and numbers beside a list of decimals
select id, array[k, x] > array[k, id], cardinality(array[k] || null) from a
select id, array_position(array[n, 10.25], k) from c
select id from c where k = any (array[n, 1.0])

-- DISTINCT with LIMIT over rows that a window has sorted
select distinct s, count(*) over (partition by s) from a limit 100

-- Bracket expressions
select id, s ~ '[[:<:]]a', s ~ '[[.b.]]', s ~ '[--1]' from a

-- An outer table with the name of an inner column
select y.id, (select max(b.id) from b where b.k = y.k) from a y
select * from a y where exists (select from b where exists (select from c where c.k = y.k and c.id = b.id))
select y.id, q.id from a y, lateral (select id from b where b.k = y.k) q
select m.id from a m where exists (select count(*) as m from b having count(*) > m.k)
with y as (select * from a) select id from y where k in (select k from b where b.id <> y.id)

-- Multiset operations on wide rows
select a.*, 1.5 from a, b except all select a.*, 1.5 from a, c where c.k > a.k
select n, t, c.k, array[x], b.s from c, b intersect all select n, t, c.k, array[c.x], a.s from c, a
select 0.0::float8 * x, null::text, true, 'a' from a except all select 0.0::float8, null, true, 'a' from b where id > 2
select count(*), sum(w) from (select i % 2 as w, i % 3 as x, 'a' as y, i < 0 as z from generate_series(1, 20000) g(i) except all select i % 2, 1, 'a', false from generate_series(1, 999) g(i)) q
