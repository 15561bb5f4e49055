import { loadDeviceProtocol, type ProtocolSource } from '../../../../src/features/devices/products/load-protocol.ts';
import type {
  Decoded,
  DecodedItem,
  DeviceClient,
  DeviceProtocol,
  DeviceRef,
} from '../../../../src/features/devices/api/device.ts';

interface Speaker {
  readonly protocol: DeviceProtocol;
  readonly client: DeviceClient;
  readonly time: { nowMs: number };
  readonly hear: (topic: string, value: unknown, isRetained?: boolean) => unknown[][];
  readonly command: (device: string, name: string, input?: unknown, via?: DeviceRef) => string[];
}

/** One connection to a protocol. Results are short lists, such as `['report', 'plug/p1', { on: true }]`. */
export async function speak(
  sources: ProtocolSource | readonly ProtocolSource[],
  encoding: 'utf8' | 'hex' = 'utf8',
): Promise<Speaker> {
  const time = { nowMs: 1_767_607_200_000 };
  const protocol = await loadDeviceProtocol(sources, { clock: { wallMs: () => time.nowMs } });
  const client = { clientId: 'd1', allows: ({ id }: DeviceRef) => id !== 'forbidden' } as DeviceClient;
  const show = (item: DecodedItem): unknown[] => {
    if (item.kind === 'send') return ['send', item.message.topic, Buffer.from(item.message.payload).toString(encoding)];
    if (item.kind === 'login' || item.kind === 'more') return [item.kind];
    const head = [item.kind, `${item.device.product}/${item.device.id}${item.via ? ` via ${item.via.id}` : ''}`];
    if (item.kind === 'report') return [...head, item.properties, ...(item.timeMs === undefined ? [] : [item.timeMs])];
    if (item.kind === 'unreadable') return [...head, item.why];
    if (item.kind === 'event') return [...head, item.event, item.data];
    return item.kind === 'reply' ? [...head, item.commandId, item.success, item.output] : head;
  };
  const showAll = (decoded: Decoded): unknown[][] =>
    'fault' in decoded
      ? [[decoded.fault, decoded.why]]
      : [decoded].flat().flatMap((item) => (item.kind === 'more' ? showAll(item.read()) : [show(item)]));
  const hear = (topic: string, value: unknown, isRetained = false): unknown[][] => {
    const payload = Buffer.from(typeof value === 'string' ? value : JSON.stringify(value), encoding);
    const decoded = protocol.decode({ topic, payload, qos: 0, headers: {}, isRetained }, client);
    payload.fill(0);
    if (decoded instanceof Promise) throw new Error('a built-in protocol decodes synchronously');
    return showAll(decoded);
  };
  const command = (device: string, name: string, input?: unknown, via?: DeviceRef): string[] => {
    const [product = '', ...id] = device.split('/');
    const sent = protocol.encode({ product, id: id.join('/') }, { id: 'c1', name, input, via }, client);
    return 'fault' in sent
      ? [sent.why]
      : [sent.topic, Buffer.from(sent.payload).toString(encoding), sent.reply ?? 'id'];
  };
  return { protocol, client, time, hear, command };
}
