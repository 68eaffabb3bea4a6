"""Seeded samples and PromQL queries for the comparison with Prometheus."""

import math
import random
from itertools import accumulate, product

from support.histograms import Histogram
from support.metrics import STALE

# 2024-02-29T23:30:00Z, so that the samples cross the end of a leap day.
START = 1_709_249_400
SECONDS = 2400
ODD_TEXT = ['quo"te', "back\\slash", "tab\t", "é 日本", "a", "a b", "a.b", "<&>"]
ODD_NUMBERS = [0.0, -0.0, 1.0, -2.5, math.nan, math.inf, -math.inf]
FORMATS = [*ODD_NUMBERS, 5e-324, 1.7976931348623157e308, *(digits * 10.0**power for digits in (1, -1.234567) for power in range(-11, 24))]


def samples(seed):
    """Counters with resets, gauges, histograms and special values, with jitter, gaps and stale markers."""
    rng = random.Random(seed)

    def times():
        interval, jitter, gap = (rng.choice([15, 30, 60]), rng.choice([1, 1, 900]), rng.randrange(SECONDS))
        length = rng.choice([0, 100, 500])
        return [(START + at) * 1000 + rng.randrange(jitter) for at in range(0, SECONDS, interval) if not gap <= at < gap + length]

    def counter():
        return list(accumulate(range(200), lambda total, _: (0 if rng.random() < 0.03 else total) + rng.randrange(50)))

    def series(name, labels, values):
        points = [(at, STALE if rng.random() < 0.02 else value) for at, value in zip(times(), values, strict=False)]
        return {"__name__": name, **labels}, points

    for job, host in product(["api", "db"], ["h1", "h2", "h10"]):
        labels = {"job": job, "host": host} | ({"Zone": "eu"} if host == "h2" else {})
        yield from (series("requests_total", labels | {"code": code}, counter()) for code in ["200", "500"])
        yield series("load", labels, [rng.uniform(-1, 3) for _ in range(200)])
        yield series("up", labels, rng.choices([0, 1, 1, 1], k=200))
        yield series("special", labels, rng.choices(ODD_NUMBERS, k=200))
        counts = [0] * 200
        for bound in ["0.1", "0.5", "1", "2.5", "+Inf"]:
            counts = [below + own for below, own in zip(counts, counter(), strict=True)]
            yield series("latency_bucket", labels | {"le": bound}, counts)
    for job, version in product(["api", "db"], [0, 1]):
        points = [((START + version * 1200 + at) * 1000, STALE if at == 1200 else 1) for at in range(0, 1201, 60)]
        yield {"__name__": "build_info", "job": job, "version": f"v{version}"}, points
    yield from (series("text", {"value": text}, counter()) for text in ODD_TEXT)
    yield from (({"__name__": "formats", "index": str(index)}, [(START * 1000 + 50, value)]) for index, value in enumerate(FORMATS))


def histograms(seed):
    """Native histograms with resets, changing schemas, custom buckets, stale markers and a few floats."""
    rng = random.Random(seed)
    for job, host in product(["api", "db"], ["h1", "h2", "h10"]):
        bounds = (0.5, 1.0, rng.choice([2.0, 3.0]), 8.0) if job == "db" else ()
        points, counts, schema = {}, [], 0
        for at in range(START * 1000, (START + SECONDS) * 1000, 30_000):
            if not counts or rng.random() < 0.05:
                counts, schema = [1] * 7, -53 if bounds else rng.randrange(-1, 3)
            counts = [count + rng.randrange(1000) for count in counts]
            negative = dict(enumerate(counts[5:], -1)) if host == "h2" and not bounds else {}
            points[at] = Histogram(dict(enumerate(counts[:5])), 1.5 * sum(counts), schema, negative, bounds)
            if host == "h10" and rng.random() < 0.1:
                points[at] = rng.choice([STALE, rng.random()])
        yield {"__name__": "sizes", "job": job, "host": host}, points


def words(text):
    return text.split()


# `$name` is a random choice from that rule. An `exact` expression has the same bits in any order of summation, so rounding
# cannot flip a comparison on it. The other functions appear only at the top of a query.
GRAMMAR = {
    "query": [
        *["$exact"] * 4,
        *["$summation $grouping ( $exact )"] * 2,
        "$math ( $selector )",
        "$statistic ( $range )",
        "$statistic ( special [ $duration ] )",
        "quantile $grouping ( $quantile , $exact )",
        "$ranking $grouping ( $count , load $matchers $offset )",
        "predict_linear( $metric [ $duration ] $offset , $number )",
        "double_exponential_smoothing( $range , 0.3, 0.6)",
        "histogram_quantile( $quantile , rate(latency_bucket $matchers [ $duration ]))",
        "histogram_quantile( $quantile , sum by (le, job) (latency_bucket $matchers ))",
        "sum by (job) (rate(requests_total $matchers [5m])) / sum by (job) (rate(requests_total[5m]))",
        "$selector $power $number",
        "$special",
        "$scalar",
        *["$histogram", "$estimate $histogram )"] * 3,
        "$selection $grouping ( $native )",
        "sizes $operator $on sizes offset 1m",
        "sizes $set $on load",
        "histogram_fraction( $number , $number , latency_bucket $matchers )",
    ],
    "exact": [
        *["$selector", "$window ( $range )"] * 5,
        "$window (( $exact )[ $duration : $step ] $offset )",
        "$window ( $metric [ $duration : $step ] $offset $at )",
        "quantile_over_time( $quantile , $range )",
        "$selection $grouping ( $exact )",
        "count_values $grouping ('value', up $matchers )",
        "$rounding ( $exact )",
        "round( $exact , $number )",
        "clamp( $exact , $number , $scalar )",
        "( $exact $operator $scalar )",
        "( $scalar $operator $exact )",
        "( $exact $operator $matching $exact )",
        "(requests_total $operator ignoring (code) group_left $exact )",
        "(build_info $operator on (job) group_right (version) $exact )",
        "( $exact $set $on $exact )",
        "label_replace( $exact , $label , $template , $label , $pattern )",
        "label_join( $exact , $label , '-', $label , $label )",
        "$calendar (timestamp( $metric $offset ))",
        "timestamp(- $metric )",
        "absent( $selector )",
        "vector( $scalar )",
    ],
    "special": [
        "$math (special)",
        "$rounding (special)",
        "$window (special[ $duration ])",
        "$summation $grouping (special)",
        "$selection $grouping (special)",
        "special $operator special offset 1m",
        "special $power special offset 1m",
        "clamp_min(special, $quantile )",
        "clamp_max(special, $quantile )",
        "quantile_over_time( $quantile , special[ $duration ])",
        "count_values('value', special)",
        "$calendar ()",
    ],
    "selector": ["$metric $matchers $offset $at"] * 9 + ["{__name__=~'load|up'}"],
    "range": ["$metric $matchers [ $duration ] $offset $at"],
    "metric": words("requests_total requests_total load load up text"),
    "matchers": [""] * 8 + words(r"{job='api'} {host=~'h1'} {host!~`h\d`} {Zone=''} {Zone!=''} {job='db',host=~'.*2|h10'} {job='none'}"),
    "offset": [""] * 5 + ["offset 1m", "offset -90s", "offset 7m3s"],
    "at": [""] * 12 + ["@ start()", "@ end()", f"@ {START + 600.5}"],
    "duration": words("30s 1m 2m30s 5m 17m 1h 90 1m*2+step() max_of(range(),45s)"),
    "step": ["", "20s", "47s", "3m"],
    "scalar": ["$number"] * 4 + ["(time() % 7)", "scalar(up $matchers )", "scalar(count(up))", "pi()", "( $number >= bool $number )"],
    "number": words("0.5 1 2 -3 100 0x10 1e-2"),
    "count": ["0", "1", "2.5", "100", "time() % 3"],
    "quantile": words("0 0.25 0.5 0.9 0.99 1 -1 2 NaN"),
    "operator": [*words("+ - * / % == != < <= > >="), "== bool", "> bool"],
    "power": words("^ atan2"),
    "set": words("and or unless"),
    "on": ["", "on (job)", "on (host, job)", "on ()", "ignoring (code)", "on (__name__, job, host)"],
    "matching": ["$on", "$on", "on (job, host) group_left (Zone)", "ignoring (code) group_right ()"],
    "grouping": [
        *["", "by (job)", "by (host, Zone)", "by (__name__)", "by (value)", "by ('é.1', 'job')"],
        *["without (host)", "without ()", "without (code, job)"],
    ],
    "label": words("'é.1' 'job' 'host' 'new' 'value' '__name__'"),
    "template": words("'$1' 'x${1}y' '' '$2-$0' '$rest'"),
    "pattern": words("'(.*)' '(.)(?P<rest>.+)' 'h(1)' ''"),
    "summation": words("sum avg stddev stdvar"),
    "selection": words("min max count group"),
    "ranking": words("topk bottomk"),
    "window": [
        "first_over_time",
        *words("rate rate increase increase delta irate idelta changes resets"),
        *(f"{name}_over_time" for name in words("min max count last present absent")),
    ],
    "statistic": words("sum_over_time avg_over_time stddev_over_time stdvar_over_time deriv"),
    "rounding": words("abs ceil floor round sgn sqrt sort sort_desc -"),
    "math": words("ln log2 log10 sin cos tan asin acos atan tanh asinh acosh atanh deg rad histogram_count"),
    "calendar": words("minute hour day_of_week day_of_month day_of_year days_in_month month year"),
    "histogram": ["$native", "$summation $grouping ( $native )", "$native $operator $number", "- $native", "$native $trim $number"],
    "native": [
        "sizes $matchers $offset $at",
        *["$window (sizes $matchers [ $duration ] $offset )"] * 2,
        "$statistic (sizes[ $duration ])",
        "$window (sizes[ $duration : $step ])",
    ],
    "estimate": [
        *["histogram_quantile( $quantile ,", "histogram_fraction( $number , $number ,"] * 2,
        *(f"histogram_{name}(" for name in words("count sum avg stddev")),
    ],
    "trim": words("</ >/"),
}


def expand(rng, text="$query"):
    expanded = " ".join(expand(rng, rng.choice(GRAMMAR[word[1:]])) if word[0] == "$" else word for word in text.split())
    return expanded.replace("[ ", "[").replace(" : ", ":")


def requests(seed, count):
    """Routes and parameters. Half of the times fall on samples, to test the bounds of windows."""
    rng = random.Random(seed)
    for _ in range(count):
        query, at = (expand(rng), START + rng.randrange(-2, 90) * 30 + rng.choice([0, rng.randrange(30_000) / 1000]))
        if rng.random() < 0.4:
            yield "query", {"query": query, "time": at}
        else:
            step = rng.choice([7.5, 30, 60, 211])
            yield ("query_range", {"query": query, "start": at, "end": at + rng.randrange(int(step * 20)), "step": step})
