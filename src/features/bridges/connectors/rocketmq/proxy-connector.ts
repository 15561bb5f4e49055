import { ClusterError } from '../../../../base/errors.ts';
import { loadPeer } from '../../../../io/nodejs/optional-peers.ts';
import type { BridgeEnd } from '../../api/bridge.ts';
import { requireOneHost, requireString, forwardOf } from '../clients.ts';
import { groupBy, type EncodedMessage, BatchOutcome, type Refusal } from '../outcome.ts';
import { RocketmqProxy, type RocketmqStatus } from './rocketmq-proxy.ts';
import { parseFields } from '../../file/settings-group.ts';
import { rocketmqFields, rocketmqForwardFields } from '../options.ts';

const ok = 20_000;
const unauthorized = 40_100;
/**
 * Status codes that apply to one message or topic, with the kind of failure. A broker also returns its internal error
 * code (50001) for a message above its own size limit. That code is therefore `unclear`: either the message or the
 * server may be the cause.
 */
const refusalKinds = new Map<number, Refusal['kind']>([
  // An invalid topic, tag, key, group, property or type, or an empty body.
  ...[40_002, 40_004, 40_005, 40_006, 40_007, 40_014, 40_016, 41_302].map((code) => [code, 'refused'] as const),
  ...[41_300, 41_301, 43_101].map((code) => [code, 'too-large'] as const),
  [50_001, 'unclear'],
]);
/**
 * Status codes for an invalid topic, and for a topic type that does not accept such messages. They can apply to all
 * messages for a topic, so they set `needsWitness`: the bridge only drops a message if others from the same item of
 * `forwards` succeed.
 */
const topicCodes: ReadonlySet<number> = new Set([40_002, 40_014]);
const topicNotFound = 40_402;
const callsMax = 64;

/**
 * The bridge connector that sends to RocketMQ 5 through its gRPC proxy. Each message is one call. The messages of a key
 * are sent one after the other, which keeps their order, and up to `callsMax` keys are sent concurrently.
 */
export const proxyConnector: BridgeEnd = {
  async configure(plan) {
    requireOneHost(plan);
    const { namespace = '' } = parseFields(plan.settings, rocketmqFields);
    const routes = plan.forwards.map((forward) => {
      // While a broker is down, its topics are "not found", and the bridge must wait. With computed topic names, it
      // could not tell that from a message with a wrong topic, so the name must be fixed.
      const hint = 'give the fixed name of a RocketMQ topic, and put what varies into tag';
      const topic = requireString(forward, 'remoteTopic', hint);
      if (!/^[\w%|-]{1,127}$/.test(topic)) throw forward.fault('remoteTopic', hint);
      return {
        topic: `${forward.text('prefix') ?? ''}${topic}${forward.text('suffix') ?? ''}`,
        tag: parseFields(forward, rocketmqForwardFields).tag,
      };
    });
    const libraries = await loadPeer('rocketmq', 'this bridge');
    return {
      async connect(server, context) {
        const proxy = new RocketmqProxy(libraries, server, context, namespace);
        const fifoTopics = await findFifoTopics(proxy, new Set(routes.map(({ topic }) => topic)));
        const sendKeys = async (keys: Iterable<EncodedMessage<string>[]>, outcome: BatchOutcome): Promise<void> => {
          for (const items of keys) {
            for (const item of items) {
              // An earlier message of this key will be retried, and this one must not overtake it.
              if (outcome.isBlocked(item)) continue;
              const status = await proxy.send(item.message, {
                tag: item.data,
                isFifo: fifoTopics.has(item.message.topic),
              });
              const kind = refusalKinds.get(status.code);
              if (kind === undefined) throwIfFailed(status, item.message.topic);
              else outcome.fail([item], toRefusal(kind, status));
            }
          }
        };
        return {
          // Each call has its own deadline, because a batch with a single key takes one round trip per message.
          hasDeadlines: true,
          async send(batch) {
            const outcome = new BatchOutcome(batch, context);
            const items = outcome.encode((message) => forwardOf(routes, message).tag?.(message.event) ?? '');
            // The senders share one iterator, so each key has one sender.
            const keys = groupBy(items, ({ message }) => message.key).values();
            await Promise.all(Array.from({ length: Math.min(callsMax, items.length) }, () => sendKeys(keys, outcome)));
            return outcome.failures();
          },
          close: () => Promise.resolve(proxy.close()),
        };
      },
    };
  },
};

async function findFifoTopics(proxy: RocketmqProxy, topics: Iterable<string>): Promise<Set<string>> {
  const found = new Set<string>();
  try {
    for (const topic of topics) {
      const route = await proxy.queryRoute(topic);
      throwIfFailed(route, topic);
      if (route.isFifo) found.add(topic);
    }
    return found;
  } catch (error) {
    proxy.close();
    throw error;
  }
}

function throwIfFailed({ code, message }: RocketmqStatus, topic: string): void {
  if (code === ok) return;
  if (code === topicNotFound) {
    throw new ClusterError('unavailable', `RocketMQ has no topic ${topic}: create it, or start its broker`);
  }
  throw new ClusterError(code === unauthorized ? 'unauthorized' : 'unavailable', `RocketMQ: ${message} (code ${code})`);
}

function toRefusal(kind: Refusal['kind'], { code, message }: { code: number; message: string }): Refusal {
  const refusal = { kind, reason: `RocketMQ: ${message}` };
  return topicCodes.has(code) ? { ...refusal, needsWitness: true } : refusal;
}
