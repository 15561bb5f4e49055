import { onAbort } from '../../../base/abort-listener.ts';
import { ClusterError } from '../../../base/errors.ts';
import { segmentToText } from '../../../base/topic.ts';
import type { BusApi, RespondHandler } from '../../../cluster/bus/api.ts';
import { readArgument } from '../../../config/method-options.ts';
import { type DeviceHandlers, type DeviceResponder, handlersField, respondOptions } from '../api/device-session.ts';
import { requestTopic } from '../api/device-topic.ts';
import { refToName, toName } from '../directory/device-name.ts';
import { builtInRequests } from './named-requests.ts';

/** Implements `devices.respond`. The responders are a group, so that a request runs once however many nodes answer it. */
export function respondToDevices(
  bus: BusApi,
  product: string,
  handlers: DeviceHandlers,
  options: unknown,
): DeviceResponder {
  const { signal } = respondOptions.read('devices.respond', options);
  toName({ product, id: 'any' });
  const byName = new Map(Object.entries(readArgument('handlers', handlersField, handlers)));
  if (byName.size === 0 || !builtInRequests.isDisjointFrom(byName)) {
    const names = [...builtInRequests].join(', ');
    throw new ClusterError(
      'invalid-options',
      `devices.respond needs handlers, and the cluster answers ${names} itself`,
    );
  }
  const respond: RespondHandler = ({ topic, value, captures }, { cancel }) => {
    const id = segmentToText(captures['device'] ?? '');
    const controller = new AbortController();
    cancel.listen((reason) => controller.abort(reason));
    const handler = byName.get(segmentToText(topic.slice(topic.lastIndexOf('/') + 1)));
    return handler?.(value, { device: refToName({ product, id }), id, signal: controller.signal });
  };
  const patterns = Array.from(byName.keys(), (name) =>
    requestTopic({ product, id: 'any' }, name).replace(/any(?=\/request\/[^/]*$)/, '{device}'),
  );
  const subscription = bus.respond(patterns, respond, { group: { name: 'device requests', strategy: 'local-first' } });
  const unlisten = signal && onAbort(signal, () => subscription.stop());
  const stop = (): void => {
    unlisten?.();
    subscription.stop();
  };
  return { ready: () => subscription.ready({ scope: 'cluster' }), stop, [Symbol.asyncDispose]: async () => stop() };
}
