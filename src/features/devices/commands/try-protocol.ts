import { base64ToBytes } from '../../../base/base64.ts';
import { ClusterError, errorText } from '../../../base/errors.ts';
import { optionError } from '../../../base/option-checks.ts';
import { toJson } from '../../../base/plain-json.ts';
import { bytesToText, textToBytes } from '../../../base/text.ts';
import { GuardedProtocol } from '../gateway/guarded-protocol.ts';
import { CheckedProduct } from '../models/checked-product.ts';
import { hexToBytes } from '../../../expression/built-in-functions.ts';
import { silentLogger } from '../../../base/logger.ts';
import { Framer } from '../network/framing/framer.ts';
import { readProductFiles } from '../products/product-files.ts';
import type {
  DecodedItem,
  DeviceClient,
  DeviceOrigin,
  DeviceProtocol,
  DeviceRef,
  TransportMessage,
} from '../api/device.ts';
import { noMetrics } from '../../../io/metrics/no-metrics.ts';
import { findEpochMs } from '../../../base/time/epoch.ts';
import type { Checked, Product } from '../api/product.ts';
import type { CommandRuntime } from '../../../host/commands/command.ts';
import { loadProtocols } from './load-protocols.ts';

/**
 * A flag whose position on the command line matters: a topic or a message. `typed` lists the flags in the order in
 * which the user gave them.
 */
type DryRunStep = CommandRuntime['typed'][number];

/** The flags of `scalebus protocol try` whose position does not matter. */
export interface DryRunFlags {
  readonly command?: string;
  readonly input?: string;
  readonly device?: string;
  readonly product?: string;
}

/**
 * Runs `scalebus protocol try`, treating all messages as coming from one connection. Resolves with false if any is
 * refused.
 */
export async function tryProtocol(work: CommandRuntime, source: string, flags: DryRunFlags): Promise<boolean> {
  const steps = work.typed.filter(({ flag }) => ['topic', 'hex', 'text', 'base64'].includes(flag));
  const warn = (warning: string): void => work.terminal.note(warning);
  const protocol = await loadProtocols(source.split(','), warn);
  if (flags.command === undefined && steps.every(({ flag }) => flag === 'topic')) {
    throw new ClusterError('invalid-options', 'give a message with --hex, --text or --base64, or give --command');
  }
  const models = await readProductFiles(flags.product === undefined ? [] : [flags.product], warn);
  const products = models.map((model) => new CheckedProduct(model, { metrics: noMetrics, logger: silentLogger }));
  const dryRun = new ProtocolDryRun(protocol, products, (fields) => work.print(fields, toLine(fields)));
  // Messages before the first `--topic` use that topic too.
  let topic = steps.find(({ flag }) => flag === 'topic')?.text;
  for (const step of steps) {
    if (step.flag === 'topic') topic = step.text;
    else await dryRun.receive(topic, toBytes(step));
  }
  dryRun.end();
  if (flags.command !== undefined) {
    dryRun.command(flags.command, work.toValue(flags.input), flags.device);
  }
  return !dryRun.hasFailed;
}

type Fields = Readonly<Record<string, unknown>>;

/** Feeds messages and commands through a protocol without a node, and prints the results. */
class ProtocolDryRun {
  hasFailed = false;
  readonly #protocol: GuardedProtocol;
  readonly #products: readonly Product[];
  readonly #print: (fields: Fields) => void;
  readonly #framer: Framer | undefined;
  readonly #hasDelimiter: boolean;
  /** The devices of the decoded messages, from which `command` picks its target. */
  readonly #seenOrigins: DeviceOrigin[] = [];
  readonly #client: DeviceClient = {
    clientId: 'try',
    remote: 'try',
    user: undefined,
    allows: () => true,
    listen: () => undefined,
    send: () => Promise.resolve(),
    close: () => undefined,
  };

  constructor(protocol: DeviceProtocol, products: readonly Product[], print: (fields: Fields) => void) {
    this.#protocol = new GuardedProtocol(protocol, silentLogger);
    this.#products = products;
    this.#print = print;
    this.#framer = protocol.frame && new Framer(protocol.frame);
    this.#hasDelimiter = protocol.frame?.delimiter !== undefined;
  }

  /**
   * Bytes without a topic are split into frames, as on TCP. Users do not type the delimiter after a message, so it is
   * appended.
   */
  async receive(topic: string | undefined, bytes: Uint8Array): Promise<void> {
    if (topic !== undefined || this.#framer === undefined) return this.#decode(topic ?? '', bytes);
    const frames: Uint8Array[] = [];
    const why = this.#framer.push(
      this.#framer.wrap(bytes) ?? bytes,
      (frame) => void frames.push(Uint8Array.from(frame)),
    );
    for (const frame of frames) await this.#decode('', frame);
    return why === undefined ? undefined : this.#fail('refused', why);
  }

  end(): void {
    const left = this.#framer?.waitingBytes ?? 0;
    if (left > 0) {
      this.#fail(
        'incomplete',
        `${left} bytes wait for ${this.#hasDelimiter ? 'a delimiter' : 'the rest of their frame'}`,
      );
    }
  }

  /** Encodes a command for the named device, or else for the device of the last message. */
  command(name: string, input: unknown, deviceName: string | undefined): void {
    const { device, via } =
      this.#seenOrigins.findLast((one) => deviceName === undefined || toName(one.device) === deviceName) ??
      toOrigin(deviceName);
    const checked = this.#findProduct(device)?.checkCommand(name, input) ?? { value: input, why: undefined };
    if (checked.why !== undefined) return this.#fail('refused', checked.why);
    const message = this.#protocol.encode(
      device,
      { id: '1', sequence: 1, name, input: checked.value, via },
      this.#client,
    );
    return 'fault' in message ? this.#fail('refused', message.why) : this.#send(message);
  }

  async #decode(topic: string, payload: Uint8Array): Promise<void> {
    const decoded = await this.#protocol.decode({ topic, payload, qos: 0, headers: {} }, this.#client);
    if ('fault' in decoded) {
      this.#fail(
        'refused',
        decoded.fault === 'topic-invalid' && topic === '' ? `give --topic: ${decoded.why}` : decoded.why,
      );
      return;
    }
    const items = [decoded].flat();
    if (items.length === 0) this.#print({ kind: 'accepted' });
    for (const item of items) this.#show(item);
  }

  /** Shows a request, or the next part of a large message. */
  #showMore({ needs, read }: DecodedItem & { readonly kind: 'more' }): void {
    if (needs?.asks?.kind === 'request') {
      const { name, input } = needs.asks;
      return this.#print({ kind: 'request', device: toName(needs.device), name, input });
    }
    const remainingItems = this.#protocol.readMore(read, this.#client);
    return 'fault' in remainingItems
      ? this.#fail('refused', remainingItems.why)
      : [remainingItems].flat().forEach((next) => this.#show(next));
  }

  #show(item: DecodedItem): void {
    if (item.kind === 'send') return this.#send(item.message);
    if (item.kind === 'more') return this.#showMore(item);
    if (item.kind === 'unreadable') return this.#fail('refused', item.why);
    this.#seenOrigins.push(item);
    if (item.kind === 'login') return this.#print({ kind: item.kind, device: toName(item.device) });
    const { kind, device, via, timeMs, onlineForMs, ...content } = item;
    const product = this.#findProduct(device);
    let checked: Checked<unknown> | undefined;
    if (item.kind === 'report') checked = product?.checkReport(item.properties, item.partial);
    if (item.kind === 'event') checked = product?.checkEvent(item.event, item.data);
    const converted = checked && { [kind === 'report' ? 'properties' : 'data']: checked.value };
    this.#print({
      kind,
      device: toName(device),
      ...content,
      ...converted,
      via: via && toName(via),
      timeMs: toShownTime(timeMs),
      onlineForMs,
    });
    return checked?.why === undefined ? undefined : this.#fail('invalid', checked.why);
  }

  #send({ topic, payload }: TransportMessage): void {
    const text = bytesToText(payload);
    const isText = !/[\0-\x1f\x7f\ufffd]/.test(text);
    const hex = Array.from(payload, (byte) => byte.toString(16).padStart(2, '0')).join(' ');
    this.#print({
      kind: 'send',
      ...(this.#framer === undefined && topic !== '' && { topic }),
      ...(isText ? { text } : { hex }),
    });
  }

  #findProduct({ product }: DeviceRef): Product | undefined {
    const found = this.#products.find(({ model }) => model.name === product);
    if (found === undefined && this.#products.length > 0) {
      this.#fail('unchecked', `--product has no product ${product}`);
    }
    return found;
  }

  #fail(kind: string, why: string): void {
    this.hasFailed = true;
    this.#print({ kind, why });
  }
}

function toBytes({ flag, text }: DryRunStep): Uint8Array {
  if (flag === 'text') return textToBytes(text);
  try {
    return flag === 'hex' ? hexToBytes(text) : base64ToBytes(text);
  } catch (cause) {
    throw new ClusterError('invalid-options', `--${flag}: ${errorText(cause)}`, { cause });
  }
}

function toOrigin(name: string | undefined): DeviceOrigin {
  const [, product, id] = /^([^/]+)\/(.+)$/.exec(name ?? '') ?? [];
  if (product === undefined || id === undefined) throw optionError('--device', 'give PRODUCT/ID', name);
  return { device: { product, id } };
}

function toName({ product, id }: DeviceRef): string {
  return `${product}/${id}`;
}

/** Fields that are printed as `name=value`. The others show only their value. */
const labelled: ReadonlySet<string> = new Set(['via', 'timeMs', 'onlineForMs', 'commandId', 'success']);

function toLine(fields: Fields): string {
  return Object.entries(fields)
    .filter(([, value]) => value !== undefined)
    .map(
      ([name, value]) => `${labelled.has(name) ? `${name}=` : ''}${typeof value === 'string' ? value : toJson(value)}`,
    )
    .join(' ');
}

/** Converts a device's timestamp, which may be in seconds or another unit, to milliseconds if it is plausible. */
function toShownTime(count: number | undefined): number | undefined {
  return count === undefined ? undefined : (findEpochMs(count) ?? count);
}
