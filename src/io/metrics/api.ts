/** Label values of one time series. Keep the number of different values small. */
export type MetricLabels = Readonly<Record<string, string>>;

/** A number that only grows. */
export interface Counter {
  add(count?: number): void;
}

/** A number that goes up and down. */
export interface Gauge {
  set(value: number): void;
}

/** A distribution. */
export interface Histogram {
  observe(value: number): void;
  /** @internal Observes one value `count` times. */
  observeMany?(value: number, count: number): void;
}

/**
 * Receives counts and measurements. Two calls with the same name and labels return the same series. Names begin with
 * `scalebus_` and end with their unit: `_seconds`, `_ms`, `_bytes`, `_total`. Implementations MUST make `add`, `set`
 * and `observe` cheap enough for every message.
 */
export interface Metrics {
  counter(name: string, help: string, labels?: MetricLabels): Counter;
  gauge(name: string, help: string, labels?: MetricLabels): Gauge;
  /**
   * `buckets` are the upper limits that fit the values: finite, and in rising order. An implementation may use others.
   */
  histogram(name: string, help: string, labels?: MetricLabels, buckets?: readonly number[]): Histogram;
  /**
   * Optional. Removes a series whose label names something that is gone, such as a peer. Requesting it again starts a
   * new one.
   */
  forget?(name: string, labels: MetricLabels): void;
}
