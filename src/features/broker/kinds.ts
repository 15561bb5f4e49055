import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Address } from '../../core/address.js';
import { base64ToBytes } from '../../core/base64.js';
import { ClusterError, readField } from '../../core/errors.js';
import { withoutUndefined } from '../../core/option-checks.js';
import type { ResourceDocument, ResourceKind } from '../../host/resource-kind.js';
import { resolveBrokerSettings } from './broker-settings.js';
import type { HostNode } from '../../host/host-node.js';
import { createMqttBroker } from './mqtt-broker.js';
import { createMqttGateway, toMqttAddress } from './mqtt-gateway.js';
import { type ListenerResources, protocolOfDocument } from '../devices/api/document-protocol.js';
import { importCode } from '../../state/resources/api/resource-code.js';
import type { FeatureHost } from '../../host/feature.js';

type Options = Record<string, unknown>;
type Close = () => Promise<void>;

/** A listener whose options are checked. */
interface ListenerPlan {
  readonly addresses: readonly Address[];
  open(): Promise<Close>;
}

/** The kinds of resources that listen for MQTT. */
export function createKinds(
  host: FeatureHost<{ readonly resources: ListenerResources }>,
): Record<string, ResourceKind> {
  const { resources } = host.options;
  return { 'mqtt-broker': createBrokerKind(host, resources), 'mqtt-gateway': createGatewayKind(host, resources) };
}

/** The kind `mqtt-gateway`. Its fields are the options of `createMqttGateway`. */
export function createGatewayKind(node: HostNode, { codeKey, protocol }: ListenerResources): ResourceKind {
  return createListenerKind(node, async (document) => {
    const options = withoutUndefined({ protocol, ...(await withCode(node, document, codeKey)) });
    return {
      addresses: [toMqttAddress(createMqttGateway(node, options).address)],
      open: () => start(createMqttGateway(node, options)),
    };
  });
}

/** The kind `mqtt-broker`. Its fields are the options of `createMqttBroker`, and `protocol` for its devices. */
export function createBrokerKind(node: HostNode, resources: ListenerResources): ResourceKind {
  return createListenerKind(node, async (document) => {
    const { protocol, ...options } = await withCode(node, document, resources.codeKey);
    const devices = options['devices'] ?? protocol !== undefined;
    if (devices === true || typeof devices === 'object') {
      options['devices'] = withoutUndefined({
        protocol: protocol ?? resources.protocol,
        ...(devices === true ? {} : devices),
      });
    }
    return {
      addresses: resolveBrokerSettings(options).listeners.map(({ address }) => address),
      open: () => openBroker(node, options, document),
    };
  });
}

/** The fields, with the exports of the modules that they name. */
async function withCode(node: HostNode, document: ResourceDocument, codeKey: string | undefined): Promise<Options> {
  const options = { ...document.fields };
  if ('protocol' in options) options['protocol'] = await protocolOfDocument(document, node.parts.clock, codeKey);
  const field = 'authenticate';
  if (field in options) {
    const exported = await importCode(document, field, codeKey);
    options[field] = readField(exported, field) ?? readField(readField(exported, 'default'), field);
    if (options[field] === undefined) throw new ClusterError('invalid-options', `${field}: the module must export it`);
  }
  return options;
}

/** The broker reads ACL and password files by their paths, so attached ones are written to a private folder. */
async function openBroker(node: HostNode, given: Options, { texts, files }: ResourceDocument): Promise<Close> {
  let folder: string | undefined;
  const withPath = async (options: Options, field: string, typed: unknown): Promise<Options> => {
    const name = String(readField(typed, field));
    const file = files.get(name);
    if (file === undefined) return options;
    folder ??= await mkdtemp(join(tmpdir(), 'scalebus-broker-'));
    const path = join(folder, `file-${encodeURIComponent(name)}`);
    await writeFile(path, base64ToBytes(file.base64));
    return { ...options, [field]: path };
  };
  const remove = async (): Promise<void> =>
    folder === undefined ? undefined : rm(folder, { recursive: true, force: true });
  try {
    const logins: Options[] = Array.isArray(given['logins']) ? [...given['logins']] : [];
    for (const [index, login] of logins.entries()) {
      logins[index] = await withPath(login, 'file', readField(texts['logins'], String(index)));
    }
    const close = await start(createMqttBroker(node, await withPath({ ...given, logins }, 'aclFile', texts)));
    return () => close().then(remove);
  } catch (error) {
    await remove();
    throw error;
  }
}

async function start(listener: { start(): Promise<void>; stop(): Promise<void> }): Promise<Close> {
  try {
    await listener.start();
  } catch (error) {
    await listener.stop();
    throw error;
  }
  return () => listener.stop();
}

function createListenerKind(
  node: HostNode,
  toPlan: (document: ResourceDocument) => Promise<ListenerPlan>,
): ResourceKind {
  return {
    stage: 'listener',
    check: async (document) => void (await toPlan(document)),
    start: async (first) => {
      let plan = await toPlan(first);
      let close = await plan.open();
      let refused: { readonly version: string; readonly error: unknown } | undefined;
      const update = async (document: ResourceDocument): Promise<void> => {
        const version = JSON.stringify(document.fields);
        // Each further try would disconnect the clients again.
        if (refused?.version === version) throw refused.error;
        refused = undefined;
        const next = await toPlan(document);
        await checkNewPorts(node, next, plan);
        await close();
        try {
          close = await next.open();
          plan = next;
        } catch (error) {
          close = await plan.open();
          refused = { version, error };
          throw error;
        }
      };
      return { update, stop: () => close() };
    },
  };
}

/** Clients stay connected to the old ports while a new port cannot be opened. */
async function checkNewPorts({ parts }: HostNode, next: ListenerPlan, open: ListenerPlan): Promise<void> {
  for (const address of next.addresses) {
    if (address.port === 0 || open.addresses.some(({ port }) => port === address.port)) continue;
    const trial = await parts.deviceConnections.listen(address, (connection) => connection.destroy());
    await trial.close();
  }
}
