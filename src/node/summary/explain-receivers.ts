import { ClusterError } from '../../base/errors.ts';
import { normalizeTopic } from '../../base/topic.ts';
import type { SimilarSubscription } from './api.ts';
import type { InvokeOptions } from '../../cluster/rpc/api.ts';
import { call } from '../../cluster/rpc/contract.ts';
import type { ExplainedGroup, Explanation } from '../../cluster/bus/explain.ts';
import { callEachNode } from '../../host/operations/call-nodes.ts';
import type { RequestNode } from '../../host/operations/operation-request.ts';
import { defineWire } from '../../host/operations/wire.ts';
import { type ExplainQuery, guestContract } from '../guests/guest-contract.ts';

/** What happens to an event at one subscription, or at a node that has none or does not respond. */
export interface Receiver {
  readonly node: string;
  readonly subscription?: string;
  readonly patterns: readonly string[];
  readonly gets: 'yes' | 'maybe' | 'no';
  readonly reason: string;
}

/** Who would get an event on a topic that the node `from` publishes. */
export interface Receivers {
  readonly topic: string;
  readonly from: string;
  readonly receivers: readonly Receiver[];
  /** The groups, as the command `explain` lists them. */
  readonly groups: readonly ExplainedGroup[];
  /** The nodes that respond to requests on the topic. */
  readonly responders: readonly string[];
}

/**
 * One node's response: its matching subscriptions, and its routes for the topic. `similar` has the counters of the
 * matches, and the subscriptions that nearly match.
 */
type NodeView = Explanation & { readonly similar?: readonly SimilarSubscription[] };
/** A subscription whose pattern matches. It may take only events of its own node, or only those of other nodes. */
type Match = NodeView['subscriptions'][number];
type Verdict = Pick<Receiver, 'gets' | 'reason'>;

const explain = defineWire(guestContract, 'explain', call<ExplainQuery, NodeView>());
const receiversMax = 500;

/**
 * Explains, for `GET /api/receivers`, which subscriptions in the cluster would get an event that the node `from`
 * publishes on the topic `requestedTopic`, and why the others would not. It compares the publisher's routes with the
 * subscriptions that each node actually has.
 */
export async function explainReceivers(
  localNode: RequestNode,
  requestedTopic: string,
  from: string,
  options: InvokeOptions,
): Promise<Receivers> {
  const topic = normalizeTopic(requestedTopic);
  const { answers } = await callEachNode(localNode.rpc, explain, { topic, similar: true }, options);
  const views = new Map(answers.map(({ node, answer }) => [node, answer]));
  const publisher = views.get(from);
  if (publisher === undefined) {
    throw new ClusterError('unavailable', `node ${from} does not respond: choose another publisher`);
  }
  const all = localNode.members().flatMap(({ name }) => {
    const view = views.get(name);
    return view === undefined ? [judgeUnresponsiveNode(name, publisher)] : judgeNode(view, publisher);
  });
  const receivers = ['yes', 'maybe', 'no']
    .flatMap((kind) => all.filter(({ gets }) => gets === kind))
    .slice(0, receiversMax);
  const groups = publisher.groups.slice(0, receiversMax);
  return { topic, from, receivers, groups, responders: publisher.responders.map(({ node }) => node) };
}

function judgeUnresponsiveNode(node: string, publisher: NodeView): Receiver {
  const route = publisher.nodes.find((one) => one.node === node);
  if (route === undefined) {
    return {
      node,
      patterns: [],
      gets: 'no',
      reason: 'The node does not respond, and the publisher sends it nothing on this topic.',
    };
  }
  return {
    node,
    patterns: [],
    gets: 'maybe',
    reason: `The node has subscribed, but does not respond. Events that wait for it: ${route.inFlight}.`,
  };
}

function judgeNode(view: NodeView, publisher: NodeView): readonly Receiver[] {
  const { node, subscriptions, similar = [] } = view;
  const rows = subscriptions.map((match): Receiver => {
    const { gets, reason } = judgeMatch(match, view, publisher);
    const counters = similar.find(({ id }) => id === match.id);
    const remarks = describeOptions(match, node === publisher.node) + describeLosses(counters);
    return { node, subscription: match.id, patterns: match.patterns, gets, reason: reason + remarks };
  });
  for (const { id, patterns, difference } of similar) {
    if (difference !== undefined) rows.push({ node, subscription: id, patterns, gets: 'no', reason: difference });
  }
  return rows.length > 0
    ? rows
    : [{ node, patterns: [], gets: 'no', reason: 'No subscription of this node matches the topic or comes close.' }];
}

function judgeMatch(
  { id, group, local: takesLocalEvents, broker: takesRemoteEvents }: Match,
  view: NodeView,
  publisher: NodeView,
): Verdict {
  const { node } = view;
  const isOnPublisher = node === publisher.node;
  if (isOnPublisher && !takesLocalEvents) {
    return { gets: 'no', reason: 'The pattern matches, but the subscription takes only events of other nodes.' };
  }
  if (!isOnPublisher && !takesRemoteEvents) {
    return { gets: 'no', reason: 'The pattern matches, but the subscription takes only events of its own node.' };
  }
  if (typeof group === 'string') return judgeGroup(group, id, view, publisher);
  const route = publisher.nodes.find((one) => one.node === node);
  if (isOnPublisher || (route?.linked === true && !route.suspect)) {
    return { gets: 'yes', reason: 'The pattern matches.' };
  }
  if (route === undefined) return subscriptionUnknownTo(publisher);
  return {
    gets: 'maybe',
    reason: `${publisher.node} cannot reach the node. Events that wait for it: ${route.inFlight}.`,
  };
}

/** Judges a subscription in a group, whose members share the events: each event goes to only one of them. */
function judgeGroup(name: string, id: string, view: NodeView, publisher: NodeView): Verdict {
  const group = publisher.groups.find((one) => one.name === name);
  const nodeEntry = group?.members.find((one) => one.node === view.node);
  if (group === undefined || nodeEntry === undefined) return subscriptionUnknownTo(publisher);
  if (!nodeEntry.usable) {
    return { gets: 'no', reason: `The group ${name} skips this node, because ${publisher.node} cannot reach it.` };
  }
  const count = group.members.reduce((sum, { members, usable }) => sum + (usable ? members : 0), 0);
  if (count === 1) return { gets: 'yes', reason: `It is the only member of the group ${name}.` };
  if (group.winner !== undefined) return judgeGroupWithWinner(group, id, view);
  return { gets: 'maybe', reason: `One of the ${count} members of the group ${name} gets it (${group.strategy}).` };
}

/**
 * Judges a group member if the group's strategy determines which node (`winner`) gets the event. That node then picks
 * one of its own members.
 */
function judgeGroupWithWinner({ name, strategy, winner }: ExplainedGroup, id: string, view: NodeView): Verdict {
  const group = `The group ${name} (${strategy})`;
  if (view.node !== winner) return { gets: 'no', reason: `${group} chooses ${winner}.` };
  const members = view.subscriptions.filter((one) => one.group === name);
  const pickedMember = view.groups.find((one) => one.name === name)?.member;
  // The node has reported which member it would pick for an event that it publishes itself. If some members take only
  // local or only remote events, it may pick another one for an event of another node.
  const isPickCertain = members.every(
    ({ local: takesLocalEvents, broker: takesRemoteEvents }) => takesLocalEvents && takesRemoteEvents,
  );
  const chosen = members.length === 1 ? id : isPickCertain ? pickedMember : undefined;
  if (chosen === undefined) {
    return { gets: 'maybe', reason: `${group} chooses this node, and one of its ${members.length} members gets it.` };
  }
  return { gets: chosen === id ? 'yes' : 'no', reason: `${group} chooses ${chosen === id ? 'it' : chosen}.` };
}

function subscriptionUnknownTo({ node }: NodeView): Verdict {
  return {
    gets: 'no',
    reason: `The pattern matches, but ${node} has not learned of the subscription. Check the link between both nodes.`,
  };
}

/** Returns the notes that the command `explain` prints, except those that the verdict already implies. */
function describeOptions(
  { priority, local: takesLocalEvents, broker: takesRemoteEvents }: Match,
  isOnPublisher: boolean,
): string {
  return (
    (priority === 0 ? '' : ` It has the priority ${priority}.`) +
    (isOnPublisher && !takesRemoteEvents ? ' It is not for events of other nodes.' : '') +
    (!isOnPublisher && !takesLocalEvents ? ' It is not for events of its own node.' : '')
  );
}

function describeLosses(counters: SimilarSubscription | undefined): string {
  const { dropped = 0, failed = 0 } = counters ?? {};
  return (
    (dropped > 0 ? ` Events that it has dropped: ${dropped}.` : '') +
    (failed > 0 ? ` Failures of its handler: ${failed}.` : '')
  );
}
