import { ClusterError, readField } from '../../../base/errors.js';
import { withoutUndefined } from '../../../base/option-checks.js';
import { createSerializer } from '../../../base/time/serializer.js';
import type { ResourceDocument, RunningResource } from '../../../host/resource-kind.js';
import { isSupervised } from '../../../io/transport/socket-listening.js';
import type { HostNode } from '../../../host/host-node.js';
import { runInOneProcess } from '../../../host/run-in-one-process.js';
import { type ListenerResources, protocolOfDocument, readWithoutCode } from '../api/document-protocol.js';
import { importCode } from '../../../state/resources/api/resource-code.js';
import { Candidacy } from './candidacy.js';
import { type DeviceListenerOptions, listenerResource } from './options.js';
import { planListener } from './listener-plan.js';
import { RunningListener } from './running-listener.js';
import type { Resolved, Variables } from '../../../config/field.js';
import { readDocument } from '../../../config/read.js';
import { readSpelt } from '../../../config/similar-names.js';

/** Rejects if the document is wrong. */
export async function checkListener(
  node: HostNode,
  resources: ListenerResources,
  document: ResourceDocument,
): Promise<void> {
  // The node that checks a document may not be selected, and need not have its variable.
  planListener(await documentToOptions(node, resources, document));
}

/** The same without a node. If a module has the protocol, only the single fields are checked. */
export async function checkListenerAlone(document: ResourceDocument): Promise<void> {
  const given = readFields(document);
  const own = await readWithoutCode(document);
  const options: Record<string, unknown> = withoutUndefined({ ...given, ...own });
  if (given.protocol === undefined || own['protocol'] !== undefined) planListener(options);
}

function readFields(document: ResourceDocument, variables?: Variables): Partial<Resolved<typeof listenerResource>> {
  return readDocument(listenerResource, document, { variablePrefix: 'LISTENER_', variables, withoutDefaults: true });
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
function lacksConnections(document: ResourceDocument): boolean {
  return /^(?:udp|coap|https?):/.test(readFields(document).listen ?? '');
}

/** Of the nodes that would connect to the same peer, all but one stay paused. */
async function runOnNode(
  node: HostNode,
  resources: ListenerResources,
  first: ResourceDocument,
): Promise<RunningResource> {
  let options = await documentToOptions(node, resources, first, process.env);
  let candidacy: Candidacy | undefined;
  const inTurn = createSerializer();
  const forThisNode = (given: DeviceListenerOptions): DeviceListenerOptions =>
    isForOneNode(given) && candidacy?.isChosen !== true ? { ...given, paused: true } : given;
  const listener = await RunningListener.start(node, forThisNode(options));
  const change = (next?: DeviceListenerOptions): Promise<void> =>
    inTurn(async () => {
      await listener.update(forThisNode(next ?? options));
      options = next ?? options;
      return takePart();
    });
  const takePart = (): void => {
    if (isForOneNode(options)) candidacy ??= new Candidacy(node, `listener-${first.name}`, change);
  };
  takePart();
  return {
    update: async (document) => change(await documentToOptions(node, resources, document, process.env)),
    stop: async () => {
      await listener.stop();
      candidacy?.stop();
    },
  };
}

function isForOneNode({ connect, share }: DeviceListenerOptions): boolean {
  return connect !== undefined && share === undefined;
}

async function documentToOptions(
  node: HostNode,
  resources: ListenerResources,
  document: ResourceDocument,
  variables?: Variables,
): Promise<DeviceListenerOptions> {
  const { codeKey } = resources;
  const { texts, files } = document;
  const given = readFields(document, variables);
  const options: Record<string, unknown> = { ...given };
  options['protocol'] =
    (await protocolOfDocument(document, node.parts.clock, codeKey)) ??
    (given.registers === undefined ? resources.protocol : undefined);
  if (files.has(String(readSpelt(texts, 'authenticate')))) {
    options['authenticate'] = readField(await importCode(document, 'authenticate', codeKey), 'authenticate');
    if (options['authenticate'] === undefined) {
      throw new ClusterError('invalid-options', 'authenticate: the module must export it');
    }
  }
  // White space at the end of a file is no part of the password.
  if (files.has(String(readSpelt(texts, 'password')))) options['password'] = given.password?.trimEnd();
  return Object.fromEntries(Object.entries(withoutUndefined(options)));
}
