import { isRecord } from '../../../../config/faults.js';
import { describeGiven } from '../../../../core/option-checks.js';
import { bytesToText, textToBytes } from '../../../../core/text.js';
import type {
  Decoded,
  DecodedItem,
  DeviceClient,
  DeviceCommand,
  DeviceFault,
  DeviceProtocol,
  DeviceRef,
  EncodedCommand,
  TransportMessage,
} from '../../api/device.js';
import { findJson, findJsonBody, payloadFault, valueToPayload } from '../payloads.js';
import { type Binding, type Discovery, readDiscovery } from './discovery.js';

/** Devices that announce their topics by the MQTT discovery of Home Assistant. Each entity is a property, and a command if it can be set. */
export class HomeAssistantProtocol implements DeviceProtocol {
  readonly name: string = product;
  readonly needsAllMessages = true;
  /** A device can announce any topic. */
  readonly filters: readonly string[] = ['#'];
  /** By discovery topic. They outlive connections, because many devices announce themselves only once. */
  readonly #announced = new Map<string, Discovery & { readonly bytes: number }>();
  readonly #byTopic = new Map<string, Set<Binding>>();
  readonly #byDevice = new Map<string, Set<Binding>>();
  readonly #unavailable = new WeakSet<Binding>();
  /** Clients that announce themselves when they are told that Home Assistant has started. */
  readonly #toAsk = new WeakSet<DeviceClient>();
  #bytes = 0;

  decode({ topic, payload }: TransportMessage, client: DeviceClient): Decoded {
    if (/^homeassistant(?:\/[^/]{1,128}){2,3}\/config$/.test(topic)) return this.#announce(topic, payload, client);
    const bindings = this.#byTopic.get(topic);
    if (bindings !== undefined) return this.#read(bindings, payload, client);
    if (!this.#toAsk.delete(client)) return unknownTopic;
    return { kind: 'send', message: { topic: statusTopic, payload: textToBytes('online'), qos: 0, headers: {} } };
  }

  findCommandTarget(): undefined {
    return undefined;
  }

  /** A device may subscribe before it announces its topics. */
  grantsFilter(filter: string, client: DeviceClient): boolean {
    if (filter === statusTopic) this.#toAsk.add(client);
    return true;
  }

  encode({ id }: DeviceRef, command: DeviceCommand): EncodedCommand | DeviceFault {
    const isWrite = command.name === 'write' && isRecord(command.input);
    const [first, ...others] = Object.entries(isWrite ? command.input : { [command.name]: command.input });
    if (first === undefined || others.length > 0) return payloadFault('write sets one entity at a time');
    const commands = [...(this.#byDevice.get(id) ?? [])].filter(({ kind }) => kind === 'command');
    const binding = commands.findLast(({ name }) => name === first[0]);
    if (binding === undefined) {
      const names = commands
        .slice(0, 20)
        .map(({ name }) => name)
        .join(', ');
      return {
        fault: 'topic-invalid',
        why: `${id} has no command ${describeGiven(first[0])}; it has ${names || 'none'}`,
      };
    }
    const payload = valueToPayload(binding.convert({ value: first[1] }));
    return 'fault' in payload ? payload : { topic: binding.topic, payload, qos: 1, headers: {}, reply: 'none' };
  }

  #announce(topic: string, payload: Uint8Array, client: DeviceClient): Decoded {
    const config = payload.length > payloadBytesMax ? undefined : findJsonBody(payload);
    if (!isRecord(config)) return payloadFault('a discovery message is a JSON object of up to 64 KiB');
    const before = this.#announced.get(topic);
    const next = payload.length === 0 ? undefined : readDiscovery(topic.split('/').slice(1, -1), config);
    if ([before, next].some((one) => one !== undefined && !client.allows(toRef(one.device)))) {
      return payloadFault('the client may not speak for the device of this discovery message');
    }
    this.#toAsk.delete(client);
    this.#remove(topic);
    if (next !== undefined) return this.#add(topic, next, payload.length);
    return before === undefined || this.#byDevice.has(before.device)
      ? []
      : { kind: 'offline', device: toRef(before.device) };
  }

  #add(topic: string, discovery: Discovery, payloadBytes: number): Decoded {
    const { bindings, faults, device } = discovery;
    const bytes = payloadBytes + 500 * (bindings.length + 1);
    if (this.#bytes + bytes > announcedBytesMax) {
      return payloadFault('the discovery messages take more than 64 MiB; remove old ones');
    }
    if ((this.#byDevice.get(device)?.size ?? 0) + bindings.length > bindingsMax) {
      return payloadFault(`${device} announces more than ${bindingsMax} topics`);
    }
    this.#bytes += bytes;
    this.#announced.set(topic, { ...discovery, bytes });
    for (const binding of bindings) {
      this.#byTopic.set(binding.topic, (this.#byTopic.get(binding.topic) ?? new Set<Binding>()).add(binding));
      this.#byDevice.set(device, (this.#byDevice.get(device) ?? new Set<Binding>()).add(binding));
    }
    return faults.length === 0 ? [] : payloadFault(faults.slice(0, 3).join('; '));
  }

  #remove(topic: string): void {
    const { bindings = [], bytes = 0 } = this.#announced.get(topic) ?? {};
    this.#announced.delete(topic);
    this.#bytes -= bytes;
    for (const binding of bindings) {
      removeFrom(this.#byTopic, binding.topic, binding);
      removeFrom(this.#byDevice, binding.device, binding);
    }
  }

  #read(bindings: ReadonlySet<Binding>, payload: Uint8Array, client: DeviceClient): Decoded {
    if (payload.length * Math.max(64, bindings.size) > 64 * payloadBytesMax) {
      return payloadFault('a state has up to 64 KiB, and up to 4 MiB for all entities that read it');
    }
    const text = bytesToText(payload);
    const names = { value: text, json: findJson(text) };
    const reports = new Map<string, Map<string, unknown>>();
    const changed = new Set<string>();
    const items: DecodedItem[] = [];
    for (const binding of bindings) {
      const { kind, device, name } = binding;
      // Announcing the topic of another client gives a device nothing.
      const value = kind !== 'command' && client.allows(toRef(device)) ? binding.convert(names) : undefined;
      if (value === undefined) continue;
      if (kind === 'event') items.push({ kind, device: toRef(device), event: name, data: value });
      else if (kind === 'property') {
        reports.set(device, (reports.get(device) ?? new Map<string, unknown>()).set(name, value));
      } else {
        changed.add(device);
        if (value === true) this.#unavailable.delete(binding);
        else this.#unavailable.add(binding);
      }
    }
    for (const [id, values] of reports) {
      items.push({ kind: 'report', device: toRef(id), properties: Object.fromEntries(values) });
    }
    for (const id of changed) items.push({ kind: this.#isAvailable(id) ? 'online' : 'offline', device: toRef(id) });
    return items;
  }

  /** An entity is available unless one of its topics denies it. A device is available while one of its entities is. */
  #isAvailable(id: string): boolean {
    const all = [...(this.#byDevice.get(id) ?? [])].filter(({ kind }) => kind === 'availability');
    const missing = new Set(all.filter((binding) => this.#unavailable.has(binding)).map(({ name }) => name));
    return all.some(({ name }) => !missing.has(name));
  }
}

const product = 'homeassistant';
const statusTopic = 'homeassistant/status';
const payloadBytesMax = 64 * 1024;
const announcedBytesMax = 64 * 1024 * 1024;
const bindingsMax = 2000;
const unknownTopic: DeviceFault = { fault: 'topic-invalid', why: 'no discovery message has announced this topic' };

function toRef(id: string): DeviceRef {
  return { product, id };
}

function removeFrom(index: Map<string, Set<Binding>>, key: string, binding: Binding): void {
  index.get(key)?.delete(binding);
  if (index.get(key)?.size === 0) index.delete(key);
}
