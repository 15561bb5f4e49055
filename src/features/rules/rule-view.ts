/**
 * The data with which the console and the command line show a rule: its diagram, and its activity in a dry run or a
 * tap. A dry run runs the rule on given events and sends nothing. A tap is a live trace of a running rule.
 */
import type { StepReport } from './api/rule-services.ts';
import type { RuleOutcome } from './api/rule-state.ts';

/** One box in the diagram of a rule. */
export interface FlowBox {
  /** The path of the box in the rule, as in `StepReport.step`. */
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

/** The diagram of a rule. An event passes the stages in order, and then goes to all actions concurrently. */
export interface RuleFlow {
  readonly stages: readonly FlowBox[];
  readonly actions: readonly FlowBox[];
  readonly onFailure: readonly FlowBox[];
}

/** An event for a dry run. Without `topic`, it only advances the time. */
export interface DryRunEvent {
  /**
   * Milliseconds since 1970.
   * @defaultValue the time of the previous event
   */
  readonly atMs?: number;
  readonly topic?: string;
  readonly value?: unknown;
  readonly headers?: Readonly<Record<string, string>>;
  /** Sends a request, such as one that acknowledges an alarm. */
  readonly request?: boolean;
}

/** The attributes of one device in a dry run. Its reports update `latest`. */
export interface DryRunDevice {
  readonly labels?: Readonly<Record<string, string>>;
  readonly settings?: Readonly<Record<string, unknown>>;
  /** The desired values of the device. */
  readonly wanted?: Readonly<Record<string, unknown>>;
  readonly latest?: Readonly<Record<string, unknown>>;
}

/**
 * One thing that happened in a rule. In a summary, an entry stands for `count` entries with the same step and outcome,
 * and shows the first of them.
 */
export type RuleActivity = { readonly atMs: number; readonly node?: string; readonly count?: number } & (
  | {
      readonly kind: 'event';
      /** Empty for `unmatched`, which means that no rule's `from` matches the topic. */
      readonly rule: string;
      readonly outcome: RuleOutcome | 'fired' | 'unmatched';
      readonly topic: string;
      readonly value: unknown;
      readonly why?: string;
    }
  | ({ readonly kind: 'step' } & StepReport)
  /** Only in a dry run: what the rule would have sent. `target` is the topic, URL, service, stream or address. */
  | { readonly kind: 'output'; readonly action: string; readonly target: string; readonly value: unknown }
  /** Only in a tap: `count` entries were omitted, because the rule did more than a tap can show. */
  | { readonly kind: 'omitted'; readonly count: number }
);
