/**
 * The interface of a guest: a program, such as the command line, that connects to one node without joining the cluster.
 */
import type { Given } from '../../config/field.ts';
import type { guestCallOptions, guestSendOptions, guestSubscribeOptions, guestTapOptions } from './guest-options.ts';
import type { Explanation } from '../../cluster/bus/explain.ts';
import type { BusEvent, Receipt } from '../../cluster/bus/api.ts';
import type { SubscriptionInfo } from '../../cluster/bus/event-bus.ts';
import type { BusLinkInfo } from '../../cluster/bus/link-info.ts';
import type { ServiceInstance } from '../../cluster/rpc/api.ts';
import type { retriedByCaller } from '../../cluster/rpc/machine/retry-policy.ts';

/** A member of the cluster as a guest sees it. */
export interface MemberView {
  readonly name: string;
  readonly epoch: number;
  readonly address: string;
  readonly status: string;
  /** True for the node that responded. */
  readonly self: boolean;
  /** Tags of the node, including those that describe its host. Absent when the node has none. */
  readonly tags?: Readonly<Record<string, string>>;
  /** The version of scalebus. Only `scalebus members` and `GET /api/members` add it, for members with a link. */
  readonly version?: string;
  /** The commit of that version, if the member knows it. */
  readonly commit?: string;
}

/** The number of events that this node has published on one topic since counting began. */
export interface TopicRate {
  readonly topic: string;
  readonly count: number;
}

/** The counters of a node, as `scalebus top` shows them. */
export interface NodeStats {
  readonly name: string;
  readonly members: readonly { readonly name: string; readonly status: string; readonly address: string }[];
  readonly links: readonly { readonly peer: string; readonly role: string; readonly bufferedBytes: number }[];
  /** The state of the event traffic between this node and each of its peers. */
  readonly lanes: readonly BusLinkInfo[];
  readonly subscriptions: readonly SubscriptionInfo[];
  readonly topics: readonly TopicRate[];
}

/** Options of a guest's `publish` and `request`. */
export interface GuestSendOptions extends Given<typeof guestSendOptions> {}

/** Options of a guest's `subscribe`. */
export interface GuestSubscribeOptions extends Given<typeof guestSubscribeOptions> {}

/** Options of a guest's calls. */
export interface GuestCallOptions extends Given<typeof guestCallOptions> {
  /** @internal */
  readonly [retriedByCaller]?: ((error: unknown) => boolean) | undefined;
}

/** A client of one running node. It is not a member of the cluster: the node does everything for it. */
export interface GuestNode extends AsyncDisposable {
  /** The node that the guest is connected to. */
  readonly host: { readonly name: string; readonly epoch: number; readonly address: string };
  members(): Promise<readonly MemberView[]>;
  /**
   * Yields events until the signal aborts. Throws `link-lost` if the link ends first. The node sends no faster than the
   * program reads.
   */
  subscribe(patterns: readonly string[], options?: GuestSubscribeOptions): AsyncIterable<BusEvent>;
  publish(topic: string, value: unknown, options?: GuestSendOptions): Promise<Receipt>;
  request(topic: string, value: unknown, options?: GuestSendOptions): Promise<BusEvent>;
  requestMany(topic: string, value: unknown, options?: GuestSendOptions): AsyncIterable<BusEvent>;
  invoke(service: string, method: string, input: unknown, options?: GuestCallOptions): Promise<unknown>;
  invokeStream(service: string, method: string, input: unknown, options?: GuestCallOptions): AsyncIterable<unknown>;
  instances(service?: string): Promise<readonly ServiceInstance[]>;
  /** Says who gets an event on this topic, and why. */
  explain(topic: string): Promise<Explanation>;
  /** Yields a sample of the events that are published anywhere in the cluster. */
  tap(pattern: string, options?: Given<typeof guestTapOptions>): AsyncIterable<BusEvent>;
  /** The counters of the node. */
  stats(): Promise<NodeStats>;
  /** Closes the link, as the end of an `await using` block does. Idempotent. */
  stop(): Promise<void>;
}
