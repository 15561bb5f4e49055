/** One piece of work, as a worker gets it. */
export interface WorkTask {
  /** Names this delivery in `settle`. */
  readonly id: string;
  /** Counts from 1. Calls and the events of a group have only one. */
  readonly attempt: number;
  /** Of a job: the id of the run. */
  readonly run?: string;
  /** Of a job: the fencing token. */
  readonly token?: number;
  /** Of a service: the method that was called. */
  readonly method?: string;
  /** Of a consumer or a group. */
  readonly topic?: string;
  /** Of a consumer: the position of the record. */
  readonly sequence?: number;
  /** Of a consumer: the partition in which `sequence` counts. */
  readonly partition?: number;
  /** Of a consumer: the key of the record. */
  readonly key?: string;
  /** Of a consumer: when the event was recorded, in milliseconds since 1970. */
  readonly timeMs?: number;
  /** The headers of the record, call or event. */
  readonly headers?: Readonly<Record<string, string>>;
  /** The input of the run or call, or the value of the event. */
  readonly value: unknown;
}

/** The answer of `settle` for one entry. */
export interface SettledTask {
  readonly id: string;
  /** `ok` for the outcome of a run or record: it is stored. `lost`: the worker no longer holds the task. `retry`: send the entry again. */
  readonly status: 'ok' | 'lost' | 'retry';
  /** Why the node of the task did not answer, or why the progress was not stored. */
  readonly error?: string;
}
