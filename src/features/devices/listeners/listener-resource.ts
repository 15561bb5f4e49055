import { ClusterError, readField } from '../../../core/errors.js';
import { withoutUndefined } from '../../../core/option-checks.js';
import type { ResourceDocument, RunningResource } from '../../../host/resource-kind.js';
import { isSupervised } from '../../../io/transport/socket-listening.js';
import type { HostNode } from '../../../host/host-node.js';
import { runInOneProcess } from '../../../host/run-in-one-process.js';
import { type ListenerResources, protocolOfDocument } from '../api/document-protocol.js';
import { importCode } from '../../../state/resources/api/resource-code.js';
import { Candidacy } from './candidacy.js';
import type { DeviceListenerOptions } from './device-listener-options.js';
import { planListener } from './listener-plan.js';
import { RunningListener } from './running-listener.js';

/** Rejects if the document is wrong. */
export async function checkListener(
  node: HostNode,
  resources: ListenerResources,
  document: ResourceDocument,
): Promise<void> {
  // The node that checks a document may not be selected, and need not have its variable.
  planListener(withPassword(await documentToOptions(node, resources, document), (name) => name));
}

/** Starts the listener of a document. */
export function runListener(
  node: HostNode,
  resources: ListenerResources,
  first: ResourceDocument,
): Promise<RunningResource> {
  const start = (document: ResourceDocument): Promise<RunningResource> => runOnNode(node, resources, document);
  const folder = isSupervised() ? process.env['SCALEBUS_PROCESS_SOCKETS'] : undefined;
  return folder === undefined
    ? start(first)
    : runInOneProcess(node.parts, first, { folder, needsOne: lacksConnections, start });
}

/** On a shared port, such a device would move to another process with each request, away from its commands. */
function lacksConnections({ fields }: ResourceDocument): boolean {
  return /^(?:udp|coap|https?):/.test(String(fields['listen']));
}

/** Of the nodes that would connect to the same peer, all but one stay paused. */
async function runOnNode(
  node: HostNode,
  resources: ListenerResources,
  first: ResourceDocument,
): Promise<RunningResource> {
  let options = withPassword(await documentToOptions(node, resources, first));
  let candidacy: Candidacy | undefined;
  let lastChange: Promise<unknown> = Promise.resolve();
  const forThisNode = (given: DeviceListenerOptions): DeviceListenerOptions =>
    isForOneNode(given) && candidacy?.isChosen !== true ? { ...given, paused: true } : given;
  const listener = await RunningListener.start(node, forThisNode(options));
  const change = (next?: DeviceListenerOptions): Promise<void> => {
    const result = lastChange.then(async () => {
      await listener.update(forThisNode(next ?? options));
      options = next ?? options;
      return takePart();
    });
    lastChange = Promise.allSettled([result]);
    return result;
  };
  const takePart = (): void => {
    if (isForOneNode(options)) candidacy ??= new Candidacy(node, `listener-${first.name}`, change);
  };
  takePart();
  return {
    update: async (document) => change(withPassword(await documentToOptions(node, resources, document))),
    stop: async () => {
      await listener.stop();
      candidacy?.stop();
    },
  };
}

/** Reads `password: { env: NAME }`. Without the prefix, the author of a resource could send any secret of a node to a broker. */
function withPassword(
  options: DeviceListenerOptions,
  read = (name: string): string | undefined => process.env[name],
): DeviceListenerOptions {
  const name = readField(options.password, 'env');
  if (typeof name !== 'string') return options;
  if (!name.startsWith('LISTENER_')) {
    throw new ClusterError('invalid-options', 'password: give a variable that begins with LISTENER_');
  }
  const password = read(name);
  if (password === undefined) {
    throw new ClusterError('invalid-options', `password: set the variable ${name} on this node`);
  }
  return { ...options, password };
}

function isForOneNode({ connect, share }: DeviceListenerOptions): boolean {
  return connect !== undefined && share === undefined;
}

async function documentToOptions(
  node: HostNode,
  resources: ListenerResources,
  document: ResourceDocument,
): Promise<DeviceListenerOptions> {
  const { codeKey } = resources;
  const { fields, texts, files } = document;
  const options: Record<string, unknown> = { ...fields };
  options['protocol'] =
    (await protocolOfDocument(document, node.parts.clock, codeKey)) ??
    ('registers' in fields ? undefined : resources.protocol);
  if (files.has(String(texts['authenticate']))) {
    options['authenticate'] = readField(await importCode(document, 'authenticate', codeKey), 'authenticate');
    if (options['authenticate'] === undefined) {
      throw new ClusterError('invalid-options', 'authenticate: the module must export it');
    }
  }
  for (const name of ['user', 'password', 'clientId', 'share', 'greeting']) {
    if (typeof fields[name] === 'number' || typeof fields[name] === 'boolean') options[name] = texts[name];
  }
  // A file ends with a line break that is no part of the password.
  if (files.has(String(texts['password']))) options['password'] = String(fields['password']).trimEnd();
  return Object.fromEntries(Object.entries(withoutUndefined(options)));
}
