import { isBytes } from '../../../../base/data.ts';
import { ClusterError, readField } from '../../../../base/errors.ts';
import { topicSegment } from '../../../../base/topic.ts';
import type { BusApi } from '../../../../cluster/bus/api.ts';
import type {
  Decoded,
  DeviceClient,
  DeviceClientHandlers,
  DeviceProtocol,
  MessageOutcome,
  TransportMessage,
} from '../../api/device.ts';
import { noHeaders } from '../framing/topic-line.ts';

export interface SharedRouteOptions {
  readonly bus: BusApi;
  /** The protocol, which MUST NOT throw. */
  readonly protocol: DeviceProtocol;
  readonly share: string;
}

/**
 * Lets several nodes read an external MQTT broker through one shared subscription (`share`). The broker delivers each
 * message to an arbitrary node. A device would then move between nodes with every message, and its reply could reach
 * another node than the one that is waiting for it.
 *
 * The returned handlers therefore wrap those of the gateway. They decode a message just to find its device, and forward
 * it over the cluster's bus to a consumer group of all these nodes. The group delivers all messages with the same key
 * to the same node. The key is the device's name, or that of its parent (`via`), so that children stay on the node of
 * their parent.
 */
export function createSharedRoute(
  { bus, protocol, share }: SharedRouteOptions,
  client: DeviceClient,
  gateway: DeviceClientHandlers,
): DeviceClientHandlers {
  const busTopic = `/scalebus/listener/${topicSegment(share)}`;
  const subscription = bus.subscribe(
    busTopic,
    ({ value }) => {
      const [topic, payload] = [readField(value, 'topic'), readField(value, 'payload')];
      if (typeof topic !== 'string' || !isBytes(payload)) {
        throw new ClusterError('invalid-value', `only listeners publish on ${busTopic}`);
      }
      const outcome = gateway.onMessage({
        topic,
        payload,
        qos: readField(value, 'qos') === 0 ? 0 : 1,
        headers: noHeaders,
        isRetained: readField(value, 'isRetained') === true,
      });
      return typeof outcome === 'string' ? throwIfRetry(outcome) : outcome.then(throwIfRetry);
    },
    { group: { name: 'listener', strategy: 'by-key' }, queueMax: 1024 },
  );
  const forward = async (
    { topic, payload, qos, isRetained = false }: TransportMessage,
    key: string,
  ): Promise<MessageOutcome> => {
    await bus.publishConfirmed(
      busTopic,
      { topic, payload: Uint8Array.from(payload), qos, isRetained },
      { key, timeoutMs: 5000 },
    );
    return 'taken';
  };
  const route = (message: TransportMessage, preview: Decoded): MessageOutcome | Promise<MessageOutcome> => {
    // An item that waits for a directory query names its device in that query (`needs`).
    const origin = [preview]
      .flat()
      .map((one) => ('needs' in one ? one.needs : one))
      .find((one) => 'device' in one);
    if (origin === undefined) return gateway.onMessage(message);
    const { product, id } = ('via' in origin ? origin.via : undefined) ?? origin.device;
    return forward(message, `${product}/${id}`).catch(() => 'retry');
  };
  /** Keeps the order of messages whose protocol decodes asynchronously. */
  let lastPreview: Promise<unknown> | undefined;
  return {
    ...gateway,
    onMessage: (message) => {
      // `isPreview` keeps the protocol from treating the real decoding, which follows, as a duplicate.
      const preview = protocol.decode({ ...message, isPreview: true }, client);
      if (!(preview instanceof Promise) && lastPreview === undefined) return route(message, preview);
      const cloned = { ...message, payload: Uint8Array.from(message.payload) };
      // The object keeps the next message from waiting for the outcome of this one.
      const routed = Promise.all([Promise.resolve(preview).catch(() => undefined), lastPreview])
        .then(([decoded]) => ({ outcome: decoded === undefined ? 'retry' : route(cloned, decoded) }) as const)
        .finally(() => void (lastPreview = lastPreview === routed ? undefined : lastPreview));
      lastPreview = routed;
      return routed.then(({ outcome }) => outcome);
    },
    onClosed: (end) => {
      subscription.stop();
      gateway.onClosed(end);
    },
  };
}

/** Fails the bus delivery, so that the forwarding node does not acknowledge the message to the broker. */
function throwIfRetry(outcome: MessageOutcome): void {
  if (outcome === 'retry') throw new ClusterError('unavailable', 'the gateway did not accept the message of a device');
}
