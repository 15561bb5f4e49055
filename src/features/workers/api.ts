/**
 * The types of the HTTP API for *workers*, programs in any language that handle job runs, stream records, calls or
 * events. A worker receives each as a *task*. It then sends *entries* to the `settle` endpoint, each of which completes
 * a task, fails it or renews its time limit.
 */

/** A task as a worker receives it. */
export interface WorkTask {
  /** Identifies this delivery in `settle`. */
  readonly id: string;
  /** The attempt, counted from 1. Calls and the events of a group have only one attempt. */
  readonly attempt: number;
  /** For a job: the id of the run. */
  readonly run?: string;
  /** For a job: the fencing token. */
  readonly token?: number;
  /** For a service: the method that was called. */
  readonly method?: string;
  /** For a consumer or a group: the topic of the event. */
  readonly topic?: string;
  /** For a consumer: the position of the record. */
  readonly sequence?: number;
  /** For a consumer: the partition to which `sequence` belongs. */
  readonly partition?: number;
  /** For a consumer: the key of the record. */
  readonly key?: string;
  /** For a consumer: when the event was recorded, in milliseconds since 1970. */
  readonly timeMs?: number;
  /** The headers of the record, call or event. */
  readonly headers?: Readonly<Record<string, string>>;
  /** The input of the run or call, or the value of the event. */
  readonly value: unknown;
}

/** The result of `settle` for one entry. */
export interface SettledTask {
  readonly id: string;
  /**
   * `ok`: the entry was accepted, and the outcome of a run or record is stored. `lost`: the worker no longer holds the
   * task. `retry`: send the entry again.
   */
  readonly status: 'ok' | 'lost' | 'retry';
  /** Why the node of the task did not respond, or why the progress was not stored. */
  readonly error?: string;
}
