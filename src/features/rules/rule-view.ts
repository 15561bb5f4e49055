import type { StepReport } from './api/rule-services.js';
import type { RuleOutcome } from './api/rule-state.js';

/** One box in the drawing of a rule. */
export interface FlowBox {
  /** Its place in the rule, as in `StepReport.step`. */
  readonly id: string;
  /** The name of its field, such as `from`, `where`, `http`, `steps` or `parallel`. */
  readonly kind: string;
  /** Its settings in one line of at most 200 characters. */
  readonly text: string;
  readonly line: number;
  readonly name?: string;
  readonly if?: string;
  readonly forEach?: string;
  readonly retry?: string;
  /** The time of an item of `escalate`. */
  readonly after?: string;
  /** The items of `steps` and `parallel`. */
  readonly steps?: readonly FlowBox[];
  readonly else?: readonly FlowBox[];
  readonly onFailure?: readonly FlowBox[];
}

/** A rule as a drawing: an event passes the stages in order, and then goes to all actions side by side. */
export interface RuleFlow {
  readonly stages: readonly FlowBox[];
  readonly actions: readonly FlowBox[];
  readonly onFailure: readonly FlowBox[];
}

/** An event for a dry run. Without `topic` only the time passes. */
export interface TrialEvent {
  /** Milliseconds since 1970. @defaultValue the time of the event before */
  readonly atMs?: number;
  readonly topic?: string;
  readonly value?: unknown;
  readonly headers?: Readonly<Record<string, string>>;
  /** Sends a request, such as one that acknowledges an alarm. */
  readonly request?: boolean;
}

/** What a dry run knows of one device. Its reports change `latest`. */
export interface TrialDevice {
  readonly labels?: Readonly<Record<string, string>>;
  readonly settings?: Readonly<Record<string, unknown>>;
  readonly wanted?: Readonly<Record<string, unknown>>;
  readonly latest?: Readonly<Record<string, unknown>>;
}

/** One thing that happened in a rule, as a dry run and a tap show it. In a summary it is the first of `count` with the same step and outcome. */
export type RuleActivity = { readonly atMs: number; readonly node?: string; readonly count?: number } & (
  | {
      readonly kind: 'event';
      /** Empty for `unmatched`: the topic is in the `from` of no rule. */
      readonly rule: string;
      readonly outcome: RuleOutcome | 'fired' | 'unmatched';
      readonly topic: string;
      readonly value: unknown;
      readonly why?: string;
    }
  | ({ readonly kind: 'step' } & StepReport)
  /** Only in a dry run: what the rule would have sent. `target` is the topic, URL, service, stream or address. */
  | { readonly kind: 'output'; readonly action: string; readonly target: string; readonly value: unknown }
  /** Only in a tap: the rule did more than a tap shows. */
  | { readonly kind: 'omitted'; readonly count: number }
);
