import type { Principal } from '../../../cluster/access/principal.ts';
import type { ExtensionPoint } from '../../../host/feature.ts';

/** Names a change of the hub's alarm, and either the receiver or the `notify` step that is about to announce it. */
export interface AnnouncementQuery {
  readonly rule: string;
  readonly key: string;
  /** The `change` of the alarm, such as `raised`. */
  readonly change: string;
  /** How long ago the change happened. For an acknowledgement, this is the age of its alarm. */
  readonly ageMs: number;
  /** True if the hub has found the alarm in its list, so that the change is not a past one from a backlog. */
  readonly isPresent?: boolean;
  readonly receiver?: string;
  /** The sender as a message queue names it: a step with the hash of its recipients, or `''` for a receiver. */
  readonly line: string;
}

/** Whether the edge announces the same change. For an end, `active` says that its alarm lasts, so it is too early. */
export type Announced = boolean | 'active';

/** A request that the edge responds to: `change`, which acknowledges or clears an alarm, with that alarm, and `announced` with `Announced`. */
export type EdgeRequest =
  | { readonly kind: 'change'; readonly command: object }
  | { readonly kind: 'announced'; readonly query: AnnouncementQuery };

/** A message of the hub. The first is `start`, with the topic patterns that the edge's account may publish. */
export type HubMessage =
  | { readonly kind: 'start'; readonly publish: readonly string[] }
  | (EdgeRequest & { readonly id: number });

/** A message of the edge. `ended` has the rule and key of alarms that are no longer active. */
export type EdgeMessage =
  | {
      readonly kind: 'alarms';
      readonly changed: readonly object[];
      readonly ended: readonly (readonly [rule: string, key: string])[];
      readonly partial: boolean;
      /** The edge's wall clock, from which the times in its alarms are taken. */
      readonly nowMs: number;
    }
  | { readonly kind: 'result'; readonly id: number; readonly value: unknown }
  | { readonly kind: 'error'; readonly id: number; readonly code: string; readonly text: string };

/**
 * Both ends of the channel by which a hub lists and changes the alarms of an edge. The edge feature opens the channel
 * and authenticates it. The rules feature implements it.
 */
export interface AlarmChannel {
  /** Runs on the edge until the channel ends. `open` starts the channel, and returns the hub's messages. */
  runAtEdge(open: (messages: AsyncIterable<EdgeMessage>) => AsyncIterable<HubMessage>): Promise<void>;
  /** Runs on the hub, and returns its messages for the edge. */
  serveAtHub(messages: AsyncIterable<unknown>, edge: Principal): AsyncIterable<HubMessage>;
}

export const alarmChannel: ExtensionPoint<AlarmChannel> = { name: 'alarms of edges' };
