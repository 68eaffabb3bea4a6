"""Expression templates by result type. `<type>` stands for an operand, and `<T>` for one type that is chosen per use.

`approx` is a number whose last digits may differ. It is never an operand, because a comparison would magnify the difference.
"""


def each(template: str, words: str) -> list[str]:
    """The template once for each of the comma-separated words, which replace `@@`."""
    return [template.replace("@@", word) for word in words.split(",")]


COMPARISONS = "=,<>,<,<=,>,>="
ORDERED = ["int", "float", "dec", "text", "date", "ts", "span"]

LITERALS = {
    "int": ["0", "1", "2", "3", "(-1)", "7", "100", "4000000000", "cast(null as bigint)"],
    "float": each("cast(@@ as float8)", "0,0.5,-1.5,2,1e10,null"),
    "dec": ["0.1", "2.5", "(-0.5)", "19.99", "1.000"],
    "text": ["'a'", "''", "'b'", "','", "'Ab'", "' '", "cast(null as text)"],
    "bool": ["true", "false", "cast(null as boolean)"],
    "date": each("date '@@'", "2024-02-29,2000-01-01,2023-12-31"),
    "ts": each("timestamp '@@'", "2024-01-01 00:00:00,2024-02-29 12:34:56.789"),
    "span": each("interval '@@'", "1 day,25 hours,1 month,-90 minutes,1 year 2 days,0.5 seconds"),
    "json": each("cast('@@' as jsonb)", '{"a": 1},[1],{}'),
    # Positions, lengths and digit counts.
    "small": ["0", "1", "2", "3", "(-1)"],
}

# For every ordered type.
GENERIC = [
    "coalesce(<T>, <T>)", "nullif(<T>, <T>)", "greatest(<T>, <T>)", "least(<T>, <T>)",
    "case when <bool> then <T> else <T> end", "case when <bool> then <T> end", "case <int> when <int> then <T> else <T> end",
]  # fmt: skip

SCALARS = {
    "int": [
        *each("<int> @@ <int>", "+,-,*,/,%"), "- <int>", "abs(<int>)", "mod(<int>, <int>)", "<date> - <date>",
        *each("cast(<@@> as bigint)", "float,dec,text"), "cast(cast(<int> as integer) as bigint)",
        *each("cast(@@ as bigint)", "length(<text>),octet_length(<text>),ascii(<text>),position(<text> in <text>)"),
    ],
    "float": [
        *each("<float> @@ <float>", "+,-,*,/"), "<float> * <int>", *each("@@(<float>)", "abs,floor,ceil,round,trunc,sign"),
        "cast(<int> as float8)", "cast(<dec> as float8)",
    ],
    "dec": [
        *each("<dec> @@ <dec>", "+,-,*,%"), "<dec> + <int>", "<dec> * <int>", *each("@@(<dec>)", "abs,floor,ceil,round,sign"),
        "round(<dec>, <small>)", "trunc(<dec>, <small>)", *each("cast(<@@> as numeric(12, 2))", "int,dec,float"),
    ],
    "approx": [
        "<dec> / <dec>", "<int> / <dec>", "<dec> / <int>", *each("@@(<float>)", "sqrt,ln,exp,sin,atan"), "sqrt(abs(<float>))",
        "power(<float>, <small>)", *each("extract(@@ from <ts>)", "epoch,second,year,month,day,hour,dow,isodow,doy,week,quarter,isoyear"),
        *each("extract(@@ from <span>)", "epoch,year,month,day,hour,minute,second"), *each("extract(@@ from <date>)", "epoch,year,week"),
    ],
    "text": [
        "<text> || <text>", "<text> || <int>", "concat(<text>, <int>)", "concat_ws(',', <text>, <text>)",
        *each("@@(<text>)", "lower,upper,trim,ltrim,rtrim,reverse,md5,initcap"), *each("@@(<text>, <small>)", "left,right,repeat,substr"),
        "substring(<text> from <small> for <small>)", "replace(<text>, <text>, <text>)", "split_part(<text>, ',', <small>)",
        "lpad(<text>, <small>, <text>)", "translate(<text>, 'ab', 'x')", "regexp_replace(<text>, '[ab]', '-', 'g')",
        *each("cast(<@@> as text)", "int,bool,date"), *each("cast(<@@ column> as text)", "float,dec,span"),
        "to_char(<ts>, 'YYYY-MM-DD HH24:MI:SS')", "<json> ->> 'b'", "jsonb_typeof(<json>)",
    ],
    "bool": [
        *each("<T> @@ <T>", COMPARISONS), *each("<int> @@ <dec>", "=,<"), "<date> <= <ts>", "<T> is null", "<T> is not null",
        "<T> is distinct from <T>", "<T> between <T> and <T>", "<T> in (<T>, <T>)", "<T> not in (<T>, <T>, <T>, <T>)",
        "<bool> and <bool>", "<bool> or <bool>", "not <bool>", *each("<bool> is @@", "true,not true,false,unknown"),
        *each("(<int>, <text>) @@ (<int>, <text>)", "=,<>,<,>="), *each("<text> @@", "like 'a%',not like '_b%',ilike '%B%',~ '^a.'"),
        *each("<int column> @@", "in (1; 2; 3; 0) and <int column> not in (2; null; 5; 6),not in (1; 2; 3; 4) or <int column> not in (5; 6; 7; 8)"),
        "starts_with(<text>, <text>)", "<json> @> <json>",
    ],
    "date": ["<date> + <small>", "<date> - <small>", "cast(<ts> as date)", "make_date(2024, <small>, 29)"],
    "ts": [
        *each("<ts> @@ <span>", "+,-"), *each("<date> @@ <span>", "+,-"), "cast(<date> as timestamp)",
        *each("date_trunc('@@', <ts>)", "year,quarter,month,week,day,hour,second"), "make_timestamp(2024, 2, <small>, 3, 4, 5.5)",
    ],
    "span": [
        "<ts> - <ts>", *each("<span> @@ <span>", "+,-"), "- <span>", "<small> * <span>", "<span> * 1.5", "<span> / 4",
        "age(<ts>, <ts>)", *each("justify_@@(<span>)", "hours,days,interval"),
    ],
    "json": ["<json> -> 'a'", "<json> -> 0", "<json> #> '{a,b}'"],
}  # fmt: skip

# These are also used as window functions.
AGGREGATES = {
    "int": ["count(*)", "count(<T>)", "count(*) filter (where <bool>)"],
    "dec": ["sum(<int>)", "sum(<dec>)", "sum(<int>) filter (where <bool>)"],
    "approx": [*each("avg(<@@>)", "int,dec"), *each("@@(<int column>)", "stddev,stddev_pop,var_samp,var_pop")],
    "bool": ["bool_and(<bool>)", "bool_or(<bool>)"],
    "span": ["sum(<span>)"],
    "T": ["min(<T>)", "max(<T>)"],
}
# With extreme values, these depend on the order of the rows.
FLOAT_AGGREGATES = {"approx": each("@@(<float column>)", "sum,avg,stddev")}
GROUP_AGGREGATES = {
    "int": ["count(distinct <T>)"],
    "text": ["string_agg(<text>, ',' order by a.id)"],
    "approx": ["percentile_cont(0.25) within group (order by <float column>)", "sum(<int>) / count(*)"],
    "T": ["percentile_disc(0.5) within group (order by <T>)", "mode() within group (order by <T>)"],
}
FRAMES = [
    "", "partition by a.k", "order by a.k", "partition by a.p order by a.id desc",
    *each("order by a.id rows between @@", "1 preceding and current row,2 preceding and 1 preceding,current row and unbounded following"),
    "order by a.k range between 1 preceding and 1 following", "order by a.k groups between 1 preceding and current row",
]  # fmt: skip
WINDOWS = {
    "int": [*each("@@() over (order by <T>)", "rank,dense_rank"), "ntile(3) over (order by a.id)", "row_number() over (order by <T> desc, a.id) - 5"],
    "approx": each("@@() over (partition by a.p order by <T>)", "percent_rank,cume_dist"),
    "T": each("@@ over (partition by a.k order by a.id)", "lag(<T>),lead(<T>; 2),first_value(<T>),last_value(<T>),nth_value(<T>; 2)"),
}  # fmt: skip

# `<T b>` is an expression over the inner table. `<link>` is one of LINKS, and `<b>` is the inner table.
LINKS = ["true", "b.k = a.k", "b.k < a.k", "b.k = a.k and b.id <> a.id", "b.k = a.k or a.k is null", "b.id = a.id + 1", "b.id < 0"]
SUBQUERIES = {
    "bool": [
        *each("@@ (select 1 from <b> and <link> and <bool b>)", "exists,not exists"),
        *each("<T> @@ (select <T b> from <b> and <link>)", "in,not in,= any,<> all,< any,>= all"),
        *each("(a.k, <T>) @@ (select b.k, <T b> from <b> and <link>)", "in,not in"),
        "exists (select count(*) from <b> and <link> having count(*) <> 1)",
        "exists (select 1 from <b> and <link> and b.k in (select c.k from d.a c where c.id > a.id))",
    ],
    "int": ["(select count(*) from <b> and <link>)", "(select count(distinct b.k) + a.id from <b> and <link>)"],
    "T": ["(select max(<T b>) from <b> and <link>)", "(select <T b> from <b> and <link> order by b.k desc, b.id limit 1)"],
}

# Whole statements whose columns are integers. `<a>` and `<b>` are filtered tables, and `<predicate>` is a boolean subquery.
JOINS = "join,left join,right join,full join"
STATEMENTS = [
    *each("select a.id, b.id from <a rows> @@ <b rows> on a.k = b.k and <bool b>", JOINS),
    *each("select a.id, b.id from <a rows> @@ <b rows> on <T> = <T b> where <bool> or b.id is null", "join,left join,right join"),
    *each("select k, a.id, b.id, c.id from <a rows> @@ <b rows> using (k) left join d.a c using (k)", JOINS),
    *each("select * from (select id, k from <a>) z @@ (select k, i from <b>) y using (k)", JOINS),
    "select a.id, b.id, c.id from <a rows> join <b rows> on a.k = b.k join d.a c on a.i is not distinct from c.i",
    *each("select k, <int> from <a> @@ select k, <int b> from <b>", "union,union all,except,intersect"),
    *each("select k from <a> and <bool> @@ select k from <b>", "except all,intersect all"),
    *each("select a.id from <a> and @@", "<predicate>,not <predicate>,(<predicate> or <bool>)"),
    *each("select k, i, count(*), grouping(k) from <a> and <bool> group by @@", "rollup (k; i),cube (k; i),rollup ((k; i))"),
    "select distinct on (k) k, id from <a> order by k, <T> desc, id",
    "select id from <a> order by <T> nulls first, id offset 1 fetch first 4 rows only",
    "select a.id, l.id from <a rows> left join lateral (select b.id from <b> and <link> order by b.id limit 2) l on true",
]
