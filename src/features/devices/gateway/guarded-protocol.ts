import { isBytes } from '../../../base/data.ts';
import { findLogId } from '../../../base/unexpected-errors.ts';
import { errorText, readField } from '../../../base/errors.ts';
import { isTransient } from '../../../base/failures.ts';
import { logHandlerBug, thrownToStack } from '../../../base/handler-bugs.ts';
import type { LogFields, Logger } from '../../../base/logger.ts';
import type {
  DeviceClient,
  DeviceCommand,
  DeviceFault,
  Decoded,
  EncodedCommand,
  DeviceProtocol,
  DeviceRef,
  TransportMessage,
} from '../api/device.ts';
import { TenantProtocol } from './tenant-protocol.ts';
import { findTenant } from '../../../base/tenant-names.ts';

/**
 * Wraps the device protocol of a gateway, which may be user code and whose input comes from devices. An exception, or a
 * result that `DeviceProtocol` does not allow, becomes an error of that one message.
 *
 * It also selects the protocol for each client. The client of a tenant gets a wrapper that confines it to the tenant's
 * devices, or only JSON if the tenant may not use other protocols.
 */
export class GuardedProtocol implements DeviceProtocol {
  readonly name: string;
  readonly #protocol: DeviceProtocol;
  readonly #logger: Logger;
  readonly #onlyJson = new TenantProtocol({});
  #tenantProtocol: DeviceProtocol | undefined;

  constructor(protocol: DeviceProtocol, logger: Logger) {
    this.name = protocol.name;
    this.#protocol = protocol;
    this.#logger = logger;
  }

  /** A promise rejects only with a transient error, after which the message can be decoded again. */
  decode(message: TransportMessage, client: DeviceClient): Decoded | Promise<Decoded> {
    try {
      const decoded = this.#protocolFor(client).decode(message, client);
      return decoded instanceof Promise ? this.#checkLater(decoded, client) : this.#check(decoded, client);
    } catch (error) {
      return this.#onThrown('decode', error, client);
    }
  }

  async #checkLater(decoding: Promise<Decoded>, client: DeviceClient): Promise<Decoded> {
    try {
      return this.#check(await decoding, client);
    } catch (error) {
      if (isTransient(error)) throw error;
      return this.#onThrown('decode', error, client);
    }
  }

  /**
   * Calls the `read` function of a `more` item, by which a protocol defers part of its decoding. The result must not
   * contain a login, because the listener checks logins only in the result of `decode`.
   */
  readMore(read: () => Decoded, client: DeviceClient): Decoded {
    try {
      const decoded = this.#check(read(), client);
      const hasLogin = [decoded].flat().some((item) => 'kind' in item && item.kind === 'login');
      return hasLogin ? this.#fail('decode', 'a login cannot come from an item more', client) : decoded;
    } catch (error) {
      return this.#onThrown('decode', error, client);
    }
  }

  findCommandTarget(filter: string, client: DeviceClient): DeviceRef | undefined {
    try {
      const device = this.#protocolFor(client).findCommandTarget(filter, client);
      if (device === undefined || isDevice(device)) return device;
      this.#fail('findCommandTarget', 'it returned something else than a device or undefined', client);
    } catch (error) {
      this.#onThrown('findCommandTarget', error, client);
    }
    return undefined;
  }

  grantsFilter(filter: string, client: DeviceClient): boolean {
    try {
      return this.#protocolFor(client).grantsFilter?.(filter, client) === true;
    } catch (error) {
      this.#onThrown('grantsFilter', error, client);
      return false;
    }
  }

  encode(device: DeviceRef, command: DeviceCommand, client?: DeviceClient): EncodedCommand | DeviceFault {
    try {
      const message = this.#protocolFor(client ?? { tenant: findTenant(device.product) }).encode(
        device,
        command,
        client,
      );
      if (isDeviceError(message) || isTransportMessage(message)) return message;
      return this.#fail('encode', 'it returned neither a message nor a fault');
    } catch (error) {
      return this.#onThrown('encode', error);
    }
  }

  #protocolFor({ tenant, speaksOnlyJson }: Pick<DeviceClient, 'tenant' | 'speaksOnlyJson'>): DeviceProtocol {
    if (speaksOnlyJson === true) return this.#onlyJson;
    return tenant === undefined ? this.#protocol : (this.#tenantProtocol ??= new TenantProtocol(this.#protocol));
  }

  #check(decoded: Decoded, client: DeviceClient): Decoded {
    // A protocol that has caught an exception of user code returns it as the `cause` of its error.
    const bug = isDeviceError(decoded) ? readField(decoded, 'cause') : undefined;
    if (bug !== undefined) logHandlerBug(this.#logger, { protocol: this.name, method: 'decode' }, bug);
    if (Array.isArray(decoded) ? decoded.every(isItem) : isItem(decoded) || isDeviceError(decoded)) return decoded;
    return this.#fail('decode', 'it returned neither a device message nor a fault', client);
  }

  #onThrown(method: string, error: unknown, client?: DeviceClient): DeviceFault {
    const fault = this.#fail(method, errorText(error), client, { logId: findLogId(error), ...thrownToStack(error) });
    return Object.defineProperty(fault, 'cause', { value: error });
  }

  #fail(method: string, why: string, client?: DeviceClient, stack?: LogFields): DeviceFault {
    const { name } = this;
    this.#logger.error('a device protocol failed', {
      protocol: name,
      method,
      clientId: client?.clientId,
      why,
      ...stack,
    });
    return { fault: 'payload-invalid', why: `${method} of protocol ${name}: ${why}` };
  }
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null;
}

function isDeviceError(value: unknown): value is DeviceFault {
  return isObject(value) && 'fault' in value && (value.fault === 'topic-invalid' || value.fault === 'payload-invalid');
}

function isDevice(value: unknown): value is DeviceRef {
  return isObject(value) && 'product' in value && 'id' in value && isName(value.product) && isName(value.id);
}

function isName(value: unknown): boolean {
  return typeof value === 'string' && value !== '';
}

function isItem(value: unknown): boolean {
  if (!isObject(value) || !('kind' in value)) return false;
  if (value.kind === 'send') return 'message' in value && isTransportMessage(value.message);
  if (value.kind === 'more') return true;
  if (!('device' in value) || !isDevice(value.device)) return false;
  if ('via' in value && value.via !== undefined && !isDevice(value.via)) return false;
  return hasFieldsOfKind(value);
}

function hasFieldsOfKind(value: { readonly kind: unknown }): boolean {
  if (value.kind === 'report') return 'properties' in value && isObject(value.properties);
  if (value.kind === 'event') return 'event' in value && isName(value.event);
  if (value.kind === 'unreadable') return 'why' in value && isName(value.why);
  if (value.kind === 'reply') {
    return !('commandId' in value) || value.commandId === undefined || isName(value.commandId);
  }
  return value.kind === 'online' || value.kind === 'offline' || value.kind === 'login';
}

function isTransportMessage(value: unknown): value is TransportMessage {
  return (
    isObject(value) &&
    'topic' in value &&
    typeof value.topic === 'string' &&
    'payload' in value &&
    isBytes(value.payload)
  );
}
