// The settings of a metrics table, and the responses of the Prometheus query API.

interface MetricsSpec {
  retention?: Record<string, string>;
  max_series?: Int;
  deduplicate?: { replica_label?: string };
}

/** GET /api/v1/status/active_series */
interface ActiveSeries {
  activeSeries: Int;
}

type NamedCounts = { name: string; value: Int }[];

/** GET /api/v1/status/tsdb */
interface Cardinality {
  headStats: { numSeries: Int };
  seriesCountByMetricName: NamedCounts;
  labelValueCountByLabelName: NamedCounts;
}

/** GET /api/v1/query_range */
interface RangeResponse {
  data: { result: RangeSeries[] };
  warnings?: string[];
  infos?: string[];
}

interface RangeSeries {
  metric: Record<string, string>;
  values?: [seconds: number, value: string][];
  histograms?: [seconds: number, histogram: NativeHistogram][];
}

interface NativeHistogram {
  count: string;
  sum: string;
  buckets?: [closedEnds: number, lower: string, upper: string, count: string][];
}
