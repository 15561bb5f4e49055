/**
 * Implements the resource kind `listener`. A resource is a document in the cluster's registry that the selected nodes
 * run. This file converts such a document to the options of a device listener, validates it, and starts and updates the
 * listener.
 */
import { ClusterError, readField } from '../../../base/errors.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import { createSerializer } from '../../../base/time/serializer.ts';
import type { ResourceDocument, RunningResource } from '../../../host/resource-kind.ts';
import { isSupervised } from '../../../io/transport/socket-listening.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { runInOneProcess } from '../../../host/run-in-one-process.ts';
import { type ListenerResources, protocolOfDocument, readWithoutCode } from '../api/document-protocol.ts';
import { importCode } from '../../../state/resources/api/resource-code.ts';
import { Candidacy } from './candidacy.ts';
import { type DeviceListenerOptions, listenerResource } from './options.ts';
import { planListener } from './listener-plan.ts';
import { RunningListener } from './running-listener.ts';
import type { Resolved, Variables } from '../../../config/field.ts';
import { readDocument } from '../../../config/read.ts';
import { readAnySpelling } from '../../../config/similar-names.ts';

/** Validates the document of a listener. Rejects if it is invalid. */
export async function checkListener(
  node: HostNode,
  resources: ListenerResources,
  document: ResourceDocument,
): Promise<void> {
  // References to environment variables are not expanded. The node that validates the document may not be one of those
  // that run the listener, so it may not have the variables.
  planListener(await documentToOptions(node, resources, document));
}

/**
 * Validates the document of a listener without a running node. The protocol may be a JavaScript module, which is not
 * loaded here. In that case each field is checked on its own, but not whether the fields fit together.
 */
export async function checkListenerOffline(document: ResourceDocument): Promise<void> {
  const fields = readFields(document);
  const builtInProtocolOptions = await readWithoutCode(document);
  const options: Record<string, unknown> = withoutUndefined({ ...fields, ...builtInProtocolOptions });
  if (fields.protocol === undefined || builtInProtocolOptions['protocol'] !== undefined) planListener(options);
}

function readFields(document: ResourceDocument, variables?: Variables): Partial<Resolved<typeof listenerResource>> {
  return readDocument(listenerResource, document, { variablePrefix: 'LISTENER_', variables, withoutDefaults: true });
}

/**
 * Starts the listener of a document. A supervisor can run several node processes on one machine, which share their
 * ports. A UDP, CoAP or HTTP listener then runs only in the process that gets a lock in the directory that they share.
 */
export function runListener(
  node: HostNode,
  resources: ListenerResources,
  initialDocument: ResourceDocument,
): Promise<RunningResource> {
  const start = (document: ResourceDocument): Promise<RunningResource> => runOnNode(node, resources, document);
  const sharedDirectory = isSupervised() ? process.env['SCALEBUS_PROCESS_SOCKETS'] : undefined;
  return sharedDirectory === undefined
    ? start(initialDocument)
    : runInOneProcess(node.parts, initialDocument, { folder: sharedDirectory, needsLock: isConnectionless, start });
}

/**
 * Whether the transport has no lasting connections. If several processes shared such a port, a device's poll for
 * commands could reach one process while its commands are queued in another.
 */
function isConnectionless(document: ResourceDocument): boolean {
  return /^(?:udp|coap|https?):/.test(readFields(document).listen ?? '');
}

/**
 * Runs a listener on this node. A listener that connects out, such as a Modbus poller, would read the same devices on
 * every node that runs it. Those nodes therefore elect one of them (`Candidacy`), and the others keep their listener
 * paused.
 */
async function runOnNode(
  node: HostNode,
  resources: ListenerResources,
  initialDocument: ResourceDocument,
): Promise<RunningResource> {
  let options = await documentToOptions(node, resources, initialDocument, process.env);
  let candidacy: Candidacy | undefined;
  const serialize = createSerializer();
  const pauseUnlessElected = (configured: DeviceListenerOptions): DeviceListenerOptions =>
    isForOneNode(configured) && candidacy?.isChosen !== true ? { ...configured, paused: true } : configured;
  const listener = await RunningListener.start(node, pauseUnlessElected(options), initialDocument.name);
  // Applies new options, or without an argument reapplies the current ones after the result of the election changed.
  const applyOptions = (next?: DeviceListenerOptions): Promise<void> =>
    serialize(async () => {
      await listener.update(pauseUnlessElected(next ?? options));
      options = next ?? options;
      return joinElection();
    });
  const joinElection = (): void => {
    if (isForOneNode(options)) candidacy ??= new Candidacy(node, `listener-${initialDocument.name}`, applyOptions);
  };
  joinElection();
  return {
    update: async (document) => applyOptions(await documentToOptions(node, resources, document, process.env)),
    stop: async () => {
      await listener.stop();
      candidacy?.stop();
    },
  };
}

/** Whether only one node may run the listener: it connects out, and has no shared subscription to divide the work. */
function isForOneNode({ connect, share }: DeviceListenerOptions): boolean {
  return connect !== undefined && share === undefined;
}

/**
 * Converts a document to listener options. The protocol and the `authenticate` hook may be JavaScript modules that are
 * attached to the document. They are verified with the node's `codeKey`, and then imported. A document that names no
 * protocol gets the node's default, `resources.protocol`.
 */
async function documentToOptions(
  node: HostNode,
  resources: ListenerResources,
  document: ResourceDocument,
  variables?: Variables,
): Promise<DeviceListenerOptions> {
  const { codeKey } = resources;
  const { texts: writtenValues, files } = document;
  const parsed = readFields(document, variables);
  const options: Record<string, unknown> = { ...parsed };
  options['protocol'] =
    (await protocolOfDocument(document, node.parts.clock, codeKey)) ??
    // A Modbus listener (`registers`) derives its own protocol, so it does not get the default one.
    (parsed.registers === undefined ? resources.protocol : undefined);
  // With `authenticate: !file login.js`, the written value is the name of an attached file, so the hook is a module.
  if (files.has(String(readAnySpelling(writtenValues, 'authenticate')))) {
    options['authenticate'] = readField(await importCode(document, 'authenticate', codeKey), 'authenticate');
    if (options['authenticate'] === undefined) {
      throw new ClusterError('invalid-options', 'authenticate: the module must export it');
    }
  }
  // Trailing whitespace in a file is not part of the password.
  if (files.has(String(readAnySpelling(writtenValues, 'password')))) options['password'] = parsed.password?.trimEnd();
  return Object.fromEntries(Object.entries(withoutUndefined(options)));
}
