import { ClusterError } from '../../core/errors.js';
import { normalizeTopic } from '../../core/topic.js';
import type { SimilarSubscription } from './api.js';
import type { InvokeOptions } from '../../cluster/rpc/api.js';
import { call } from '../../cluster/rpc/contract.js';
import type { ExplainedGroup, Explanation } from '../../cluster/bus/explain.js';
import { askEach } from '../../host/operations/ask-nodes.js';
import type { AskedNode } from '../../host/operations/operation-request.js';
import { defineWire } from '../../host/operations/wire.js';
import { type ExplainQuery, guestContract } from '../guests/guest-contract.js';

/** What happens to an event at one subscription, or at a node that has none or does not answer. */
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
  /** The nodes that answer requests on the topic. */
  readonly responders: readonly string[];
}

type NodeView = Explanation & { readonly similar?: readonly SimilarSubscription[] };
type Match = NodeView['subscriptions'][number];
type Verdict = Pick<Receiver, 'gets' | 'reason'>;

const explain = defineWire(guestContract, 'explain', call<ExplainQuery, NodeView>());
const receiversMax = 500;

/** Compares what the publisher knows with the subscriptions that each node really has. */
export async function explainReceivers(
  own: AskedNode,
  given: string,
  from: string,
  options: InvokeOptions,
): Promise<Receivers> {
  const topic = normalizeTopic(given);
  const { answers } = await askEach(own.rpc, explain, { topic, similar: true }, options);
  const views = new Map(answers.map(({ node, answer }) => [node, answer]));
  const publisher = views.get(from);
  if (publisher === undefined) {
    throw new ClusterError('unavailable', `node ${from} does not answer: choose another publisher`);
  }
  const all = own.members().flatMap(({ name }) => {
    const view = views.get(name);
    return view === undefined ? [judgeSilent(name, publisher)] : judgeNode(view, publisher);
  });
  const receivers = ['yes', 'maybe', 'no']
    .flatMap((kind) => all.filter(({ gets }) => gets === kind))
    .slice(0, receiversMax);
  return { topic, from, receivers, responders: publisher.responders.map(({ node }) => node) };
}

function judgeSilent(node: string, publisher: NodeView): Receiver {
  const route = publisher.nodes.find((one) => one.node === node);
  if (route === undefined) {
    return {
      node,
      patterns: [],
      gets: 'no',
      reason: 'The node does not answer, and the publisher sends it nothing on this topic.',
    };
  }
  return {
    node,
    patterns: [],
    gets: 'maybe',
    reason: `The node has subscribed, but does not answer. Events that wait for it: ${route.inFlight}.`,
  };
}

function judgeNode({ node, subscriptions, similar = [] }: NodeView, publisher: NodeView): readonly Receiver[] {
  const rows = subscriptions.map((match): Receiver => {
    const { gets, reason } = judgeMatch(match, node, publisher);
    const counters = similar.find(({ id }) => id === match.id);
    return { node, subscription: match.id, patterns: match.patterns, gets, reason: reason + describeLosses(counters) };
  });
  for (const { id, patterns, difference } of similar) {
    if (difference !== undefined) rows.push({ node, subscription: id, patterns, gets: 'no', reason: difference });
  }
  return rows.length > 0
    ? rows
    : [{ node, patterns: [], gets: 'no', reason: 'No subscription of this node matches the topic or comes close.' }];
}

function judgeMatch({ group, local, broker }: Match, node: string, publisher: NodeView): Verdict {
  const isLocal = node === publisher.node;
  if (isLocal && !local) {
    return { gets: 'no', reason: 'The pattern matches, but the subscription takes only events of other nodes.' };
  }
  if (!isLocal && !broker) {
    return { gets: 'no', reason: 'The pattern matches, but the subscription takes only events of its own node.' };
  }
  if (typeof group === 'string') return judgeGroup(group, node, publisher);
  const route = publisher.nodes.find((one) => one.node === node);
  if (isLocal || (route?.linked === true && !route.suspect)) return { gets: 'yes', reason: 'The pattern matches.' };
  if (route === undefined) return unknownTo(publisher);
  return {
    gets: 'maybe',
    reason: `${publisher.node} cannot reach the node. Events that wait for it: ${route.inFlight}.`,
  };
}

function judgeGroup(name: string, node: string, publisher: NodeView): Verdict {
  const group = publisher.groups.find((one) => one.name === name);
  const own = group?.members.find((one) => one.node === node);
  if (group === undefined || own === undefined) return unknownTo(publisher);
  if (!own.usable) {
    return { gets: 'no', reason: `The group ${name} skips this node, because ${publisher.node} cannot reach it.` };
  }
  const count = group.members.reduce((sum, { members, usable }) => sum + (usable ? members : 0), 0);
  if (count === 1) return { gets: 'yes', reason: `It is the only member of the group ${name}.` };
  if (group.strategy === 'oldest' && group.winner !== undefined) return judgeOldest(name, group.winner, own);
  return { gets: 'maybe', reason: `One of the ${count} members of the group ${name} gets it (${group.strategy}).` };
}

function judgeOldest(name: string, winner: string, { node, members }: ExplainedGroup['members'][number]): Verdict {
  if (node !== winner) return { gets: 'no', reason: `The oldest member of the group ${name} is on ${winner}.` };
  return members === 1
    ? { gets: 'yes', reason: `It is the oldest member of the group ${name}.` }
    : { gets: 'maybe', reason: `The oldest of the ${members} members of the group ${name} on this node gets it.` };
}

function unknownTo({ node }: NodeView): Verdict {
  return {
    gets: 'no',
    reason: `The pattern matches, but ${node} has not learned of the subscription. Check the link between both nodes.`,
  };
}

function describeLosses(counters: SimilarSubscription | undefined): string {
  const { dropped = 0, failed = 0 } = counters ?? {};
  return (
    (dropped > 0 ? ` Events that it has dropped: ${dropped}.` : '') +
    (failed > 0 ? ` Failures of its handler: ${failed}.` : '')
  );
}
