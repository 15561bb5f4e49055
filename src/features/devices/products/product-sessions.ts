/** The typed layer of `devices.connect` and `devices.respond`. It applies the schemas of a contract around the untyped one. */
import { isRecord } from '../../../config/field-errors.ts';
import { readArgument } from '../../../config/method-options.ts';
import { suggestName } from '../../../config/similar-names.ts';
import { ClusterError, errorText, readField, withoutCode } from '../../../base/errors.ts';
import { filterWith } from '../../../cluster/bus/schema.ts';
import type { HostNode } from '../../../host/host-node.ts';
import {
  type ChildSessionOptions,
  type DeviceEventOptions,
  type DeviceHandlers,
  type DeviceReportOptions,
  type DeviceRequestOptions,
  type DeviceResponder,
  type DeviceRespondOptions,
  type DeviceSession,
  type DeviceSessions,
  handlersField,
} from '../api/device-session.ts';
import { loadDevices } from '../api/directory.ts';
import type { ProductDescription } from '../api/product-contract.ts';
import type { ProductSessions } from '../api/product-session.ts';
import type { ExchangeSchemas, ProductSchemas } from '../api/product.ts';
import { parseOrThrow, parseValues } from '../models/parse-value.ts';
import { checkContract, loadContract } from './load-products.ts';

type Handler = DeviceHandlers[string];
type ProductOrName = ProductDescription | string;

/** Lets the methods for sessions take a contract in place of the name of a product. */
export function withContracts(node: HostNode, sessions: DeviceSessions): ProductSessions;
export function withContracts(node: HostNode, sessions: DeviceSessions): object {
  return {
    connect: (product: ProductOrName, id: string, options?: ChildSessionOptions) =>
      connect(node, sessions, product, [id, options]),
    respond: (product: ProductOrName, handlers: DeviceHandlers, options?: DeviceRespondOptions): DeviceResponder => {
      const isName = typeof product === 'string';
      const responder = isName
        ? sessions.respond(product, handlers, options)
        : sessions.respond(checkContract(product).name, toRequestHandlers(product, handlers), options);
      // Like each method of `node.devices`, it starts the directory, so that an operator can add devices before the first
      // one connects. The handlers need neither that nor the model, and do not wait.
      const loading = Promise.all([loadDevices(node), isName ? undefined : loadContract(node, product)]);
      loading.catch((error: unknown) => {
        if (node.state === 'running') node.parts.logger.error('the directory or a product did not start', { error });
      });
      return { ...responder, ready: () => loading.then(() => responder.ready()) };
    },
  };
}

function toRequestHandlers({ schemas: { requests } }: ProductDescription, handlers: DeviceHandlers): DeviceHandlers {
  return wrapHandlers('request', handlers, [...requests.keys()], (name, handler) =>
    toRequestHandler(name, handler, requests.get(name) ?? {}),
  );
}

/** Opens the session of a device or, if `opener` is a session, of its child. */
async function connect(
  node: HostNode,
  opener: Pick<DeviceSession, 'connect'>,
  product: ProductOrName,
  [id, options]: readonly [id: string, options: ChildSessionOptions | undefined],
): Promise<DeviceSession> {
  if (typeof product === 'string') return opener.connect(product, id, options);
  checkContract(product);
  const { schemas } = product;
  const names = [...schemas.commands.keys(), 'read', 'write'];
  const commands =
    options?.commands &&
    wrapHandlers('command', options.commands, names, (name, handler) => toCommandHandler(name, handler, schemas));
  await loadContract(node, product);
  return new ContractSession(
    node,
    schemas,
    await opener.connect(product.name, id, commands ? { ...options, commands } : options),
  );
}

/** Throws `invalid-options` for a handler whose name the contract lacks. */
function wrapHandlers(
  kind: string,
  handlers: DeviceHandlers,
  names: readonly string[],
  wrap: (name: string, handler: Handler) => Handler,
): DeviceHandlers {
  const entries = Object.entries(readArgument(`${kind}s`, handlersField, handlers));
  const [unknown] = entries.find(([name]) => !names.includes(name)) ?? [];
  if (unknown !== undefined) {
    throw new ClusterError('invalid-options', `the product has no ${kind} ${suggestName(unknown, names)}`);
  }
  return Object.fromEntries(entries.map(([name, handler]) => [name, wrap(name, handler)]));
}

function toCommandHandler(name: string, handler: Handler, { commands, properties }: ProductSchemas): Handler {
  const command = commands.get(name);
  if (command !== undefined) return (input, context) => handler(parseOrThrow('input', input, command.input), context);
  if (name !== 'write') return handler;
  return (input, context) => handler(parseValues(isRecord(input) ? input : {}, properties).values, context);
}

/** The response is checked here, because a device has no schema to check it with. */
function toRequestHandler(name: string, handler: Handler, schemas: ExchangeSchemas): Handler {
  const filter = schemas.output && filterWith(schemas.output);
  return async (input, context) => {
    const output = await handler(parseOrThrow('input', input, schemas.input), context);
    try {
      return filter === undefined ? output : filter(output);
    } catch (cause) {
      // `invalid-value` would blame the device.
      const why = withoutCode(errorText(cause));
      throw new ClusterError('handler-failed', `the response to ${name} does not fit its schema: ${why}`, { cause });
    }
  };
}

/** A session whose responses pass the schemas. Its reports and events are checked by the product, like all others. */
class ContractSession implements DeviceSession {
  readonly device: string;
  readonly closed: DeviceSession['closed'];
  readonly #node: HostNode;
  readonly #schemas: ProductSchemas;
  readonly #session: DeviceSession;

  constructor(node: HostNode, schemas: ProductSchemas, session: DeviceSession) {
    this.device = session.device;
    this.closed = session.closed;
    this.#node = node;
    this.#schemas = schemas;
    this.#session = session;
  }

  report(properties: Readonly<Record<string, unknown>>, options?: DeviceReportOptions): Promise<void> {
    return this.#session.report(properties, options);
  }

  event(name: string, data?: unknown, options?: DeviceEventOptions): Promise<void> {
    return this.#session.event(name, data, options);
  }

  async request(name: string, input?: unknown, options?: DeviceRequestOptions): Promise<unknown> {
    const { requests, properties } = this.#schemas;
    const output = await this.#session.request(name, input, options);
    if (name !== 'wanted') return parseOrThrow(`the response to ${name}`, output, requests.get(name)?.output);
    const values = readField(output, 'values');
    return {
      version: readField(output, 'version'),
      values: parseValues(isRecord(values) ? values : {}, properties).values,
    };
  }

  connect(product: ProductOrName, id: string, options?: ChildSessionOptions): Promise<DeviceSession> {
    return connect(this.#node, this.#session, product, [id, options]);
  }

  close(reason?: 'left' | 'lost'): Promise<void> {
    return this.#session.close(reason);
  }

  [Symbol.asyncDispose](): PromiseLike<void> {
    return this.#session[Symbol.asyncDispose]();
  }
}
