/**
 * Lets an operator run an MQTT broker or gateway from a _resource_: a configuration document in the registry, which
 * nodes start, update and stop. The _kind_ of a resource, here `mqtt-broker` or `mqtt-gateway`, says how. An update
 * closes the listener and opens it with the new options, and returns to the old options if that fails.
 */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Address } from '../../base/address.ts';
import { base64ToBytes } from '../../base/base64.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import type { DocumentKind, ResourceDocument, ResourceKind } from '../../host/resource-kind.ts';
import { resolveBrokerSettings } from './broker-settings.ts';
import type { HostNode } from '../../host/host-node.ts';
import { createMqttBroker } from './mqtt-broker.ts';
import { createMqttGateway, readMqttGateway, toMqttAddress } from './mqtt-gateway.ts';
import { type ListenerResources, protocolOfDocument, readWithoutCode } from '../devices/api/document-protocol.ts';
import { importCode } from '../../state/resources/api/resource-code.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { isRecord } from '../../config/field-errors.ts';
import type { Group, Variables } from '../../config/field.ts';
import { readDocument } from '../../config/read.ts';
import { readAnySpelling } from '../../config/similar-names.ts';
import { mqttBrokerResource, mqttGatewayResource } from './options.ts';

type Options = Record<string, unknown>;
type Close = () => Promise<void>;

/** A listener with validated options, ready to be opened. */
interface ListenerPlan {
  readonly addresses: readonly Address[];
  open(): Promise<Close>;
}

/** Creates the resource kinds that listen for MQTT. */
export function createKinds(
  host: FeatureHost<{ readonly resources: ListenerResources }>,
): Record<string, ResourceKind> {
  const { resources } = host.options;
  return { 'mqtt-broker': createBrokerKind(host, resources), 'mqtt-gateway': createGatewayKind(host, resources) };
}

/** The kind `mqtt-gateway`. Its fields are the options of `createMqttGateway`. */
export function createGatewayKind(node: HostNode, { codeKey, protocol }: ListenerResources): ResourceKind {
  return createListenerKind(node, async (document, variables) => {
    const values = readFields(mqttGatewayResource, document, variables);
    const options = withoutUndefined({ protocol, ...(await importCodeFields(values, node, document, codeKey)) });
    return {
      addresses: [toMqttAddress(createMqttGateway(node, options).address)],
      open: () => start(createMqttGateway(node, options)),
    };
  });
}

/** The kind `mqtt-broker`. Its fields are the options of `createMqttBroker`, and `protocol` for its devices. */
export function createBrokerKind(node: HostNode, resources: ListenerResources): ResourceKind {
  return createListenerKind(node, async (document, variables) => {
    const values = readFields(mqttBrokerResource, document, variables);
    const { protocol, ...options } = await importCodeFields(values, node, document, resources.codeKey);
    // Naming a `protocol` enables devices, unless the field `devices` says otherwise.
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

function readFields(group: Group, document: ResourceDocument, variables: Variables | undefined): Options {
  return readDocument(group, document, { variablePrefix: 'BROKER_', variables });
}

/**
 * Returns the options with `protocol` and `authenticate` replaced by the exports of the modules that they name.
 * `codeKey` is the secret that a node needs to run code from resources.
 */
async function importCodeFields(
  values: Options,
  node: HostNode,
  document: ResourceDocument,
  codeKey: string | undefined,
): Promise<Options> {
  const options = { ...values };
  if ('protocol' in options) options['protocol'] = await protocolOfDocument(document, node.parts.clock, codeKey);
  const field = 'authenticate';
  if (field in options) {
    const exported = await importCode(document, field, codeKey);
    options[field] = readField(exported, field) ?? readField(readField(exported, 'default'), field);
    if (options[field] === undefined) throw new ClusterError('invalid-options', `${field}: the module must export it`);
  }
  return options;
}

/**
 * Starts a broker from a resource. A resource can have attached files, which its fields refer to by name. The broker
 * reads ACL and password files by path, so these are written to a private temporary directory.
 */
async function openBroker(
  node: HostNode,
  values: Options,
  { fields: withFileContents, texts: withFileNames, files }: ResourceDocument,
): Promise<Close> {
  let directory: string | undefined;
  const replaceWithTempPath = async (options: Options, field: string): Promise<Options> => {
    const name = String(options[field]);
    const file = files.get(name);
    if (file === undefined) return options;
    directory ??= await mkdtemp(join(tmpdir(), 'scalebus-broker-'));
    const path = join(directory, `file-${encodeURIComponent(name)}`);
    await writeFile(path, base64ToBytes(file.base64));
    return { ...options, [field]: path };
  };
  const removeDirectory = async (): Promise<void> =>
    directory === undefined ? undefined : rm(directory, { recursive: true, force: true });
  /**
   * Resolves the attached files in the options of the broker or of one listener.
   *
   * `contentAndNameViews` has two elements, each the part of the document that `options` was read from. In the first,
   * the name of an attached file is replaced by its content. The second is what the operator typed, with the name.
   */
  const resolveAttachedFiles = async (options: Options, contentAndNameViews: readonly unknown[]): Promise<Options> => {
    const result = { ...(await replaceWithTempPath(options, 'aclFile')) };
    const itemOf = (field: string, index: number): readonly unknown[] =>
      contentAndNameViews.map((all) => [readAnySpelling(all, field)].flat()[index]);
    if (Array.isArray(options['logins'])) {
      const logins: Options[] = [...options['logins']];
      for (const [index, login] of logins.entries()) {
        // `readAnySpelling` accepts a field name in camelCase or snake_case.
        const [content, fileName] = itemOf('logins', index).map((one) => readAnySpelling(one, 'secret'));
        // If the `secret` of a `jwt` login names an attached file, use the exact content of that file. Parsing the
        // options removes a trailing line break from a secret, but the issuer of the JWTs signs them with the whole
        // file, so no signature would match. For any other login, only its `file` may need a path.
        logins[index] = files.has(String(fileName))
          ? { ...login, secret: content }
          : await replaceWithTempPath(login, 'file');
      }
      result['logins'] = logins;
    }
    if (options['listen'] === undefined) return result;
    const listen: unknown[] = [];
    for (const [index, listener] of [options['listen']].flat().entries()) {
      listen.push(isRecord(listener) ? await resolveAttachedFiles(listener, itemOf('listen', index)) : listener);
    }
    return { ...result, listen };
  };
  try {
    const close = await start(
      createMqttBroker(node, await resolveAttachedFiles(values, [withFileContents, withFileNames])),
    );
    return () => close().then(removeDirectory);
  } catch (error) {
    await removeDirectory();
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
  toPlan: (document: ResourceDocument, variables?: Variables) => Promise<ListenerPlan>,
): ResourceKind {
  return {
    stage: 'listener',
    // Check without environment variables. The node that validates a document may not be one that runs it, and so may
    // not have the variables that it refers to.
    check: async (document) => {
      await toPlan(document);
    },
    start: async (initialDocument) => {
      let plan = await toPlan(initialDocument, process.env);
      let close = await plan.open();
      let failedUpdate: { readonly version: string; readonly error: unknown } | undefined;
      const update = async (document: ResourceDocument): Promise<void> => {
        const version = JSON.stringify(document.fields);
        // Do not retry a version that has failed, because each attempt disconnects the clients.
        if (failedUpdate?.version === version) throw failedUpdate.error;
        failedUpdate = undefined;
        const next = await toPlan(document, process.env);
        await checkNewPorts(node, next, plan);
        await close();
        try {
          close = await next.open();
          plan = next;
        } catch (error) {
          close = await plan.open();
          failedUpdate = { version, error };
          throw error;
        }
      };
      return { update, stop: () => close() };
    },
  };
}

/** Verifies that each new port can be opened, so that clients stay connected to the old ports if one cannot. */
async function checkNewPorts({ parts }: HostNode, next: ListenerPlan, current: ListenerPlan): Promise<void> {
  for (const address of next.addresses) {
    if (address.port === 0 || current.addresses.some(({ port }) => port === address.port)) continue;
    const probe = await parts.deviceConnections.listen(address, (connection) => connection.destroy());
    await probe.close();
  }
}

/** The fields and checks of the kinds `mqtt-broker` and `mqtt-gateway`, for validating a document without a node. */
export const documentKinds: Record<string, DocumentKind> = {
  'mqtt-broker': {
    fields: mqttBrokerResource,
    check: async (document) => {
      const { protocol: _protocol, ...options } = await readWithoutNode(mqttBrokerResource, document);
      resolveBrokerSettings(options);
    },
  },
  'mqtt-gateway': {
    fields: mqttGatewayResource,
    check: async (document) => void readMqttGateway(await readWithoutNode(mqttGatewayResource, document)),
  },
};

async function readWithoutNode(group: Group, document: ResourceDocument): Promise<Options> {
  return { ...readFields(group, document, undefined), ...(await readWithoutCode(document)) };
}
