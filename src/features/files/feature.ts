import { must } from '../../base/assert.js';
import { createLazyMethods } from '../../host/lazy-methods.js';
import { defineFeature, extend, type FeatureHost } from '../../host/feature.js';
import { tenantParts, tenantQuotas } from '../../host/tenant-part.js';
import { registry } from '../../state/registry/feature.js';
import { streams } from '../../state/streams/feature.js';
import { deviceServices } from '../devices/api/device-services.js';
import { devices } from '../devices/feature.js';
import { filesForEdges, hubAccessOf } from '../edge/api/hub-files.js';
import { edge } from '../edge/feature.js';
import { redirectDownloadToEdge } from './edge-orders.js';
import { fileStreamPrefix } from './file-names.js';
import { createFilesClient } from './files-client.js';
import { filesRef } from './files-ref.js';
import type { FilesHostOptions } from './options.js';
import { fileSpaceContract, filesContract, hubCacheContract } from './wires.js';

type FilesHost = FeatureHost<FilesHostOptions>;

/** The file store. It starts on first use, if a download port or URL is configured, or when the cluster has a file. */
export const files = defineFeature({
  ...filesRef,
  needs: [streams],
  uses: [registry, devices, edge],
  load: () => import('./start.js'),
  operations: () => import('./operations.js'),
  extensions: [
    extend(tenantParts, () => import('./tenant-part.js')),
    extend(tenantQuotas, () => import('./tenant-quota.js')),
    extend(deviceServices, () => import('./device-parts.js')),
    extend(filesForEdges, () => import('./edge-parts.js')),
  ],
  api: createFilesClient,
  onJoined: async (host: FilesHost) => {
    if (host.options.edge !== undefined) serveHubCache(host);
    if (host.storage !== undefined) host.api(registry).whenPresent(() => serveStore(host));
    const { listen, url } = host.options.files ?? {};
    if (listen !== undefined || url !== undefined) await host.use(filesRef);
  },
  onRunning: (host: FilesHost) => {
    if (host.storage !== undefined) startWithFirstFile(host);
  },
});

/** Registers the files service. Its handlers start the feature on the first call. */
function serveStore(host: FilesHost): void {
  if (host.stopRequested.cancelled) return;
  const handlers = createLazyMethods(
    async () => (await host.use(filesRef)).store,
    ['list', 'info', 'read', 'begin', 'write', 'finish', 'abort', 'remove', 'sign'],
  );
  host.clusterParts.rpc.register(filesContract, handlers, { id: 'node' });
  // On an edge, `serveHubCache` has already called `serveSpace`.
  if (host.options.edge === undefined) serveSpace(host);
}

/** Registers the service with which uploads reserve space on this node's disk. */
function serveSpace(host: FilesHost): void {
  const handlers = createLazyMethods(async () => (await host.use(filesRef)).claims, ['claim', 'release']);
  host.clusterParts.rpc.register(fileSpaceContract, handlers, { id: 'node' });
}

/**
 * On an edge (a cluster at a remote site), registers the service that caches the files of its hub (the central
 * cluster). Also rewrites the signed URLs in commands from the hub, so that devices download from that cache.
 */
function serveHubCache(host: FilesHost): void {
  const { rpc } = host.clusterParts;
  const load = async () => must((await host.use(filesRef)).copies, 'the copies of an edge');
  rpc.register(hubCacheContract, createLazyMethods(load, ['open', 'part']), { id: 'node' });
  if (host.storage !== undefined) serveSpace(host);
  hubAccessOf(host).adaptRequest = (topic, value) => redirectDownloadToEdge(host, topic, value);
}

/**
 * Starts the feature as soon as the cluster has a stream with the bytes of a file. The running feature deletes
 * abandoned uploads, and that must also happen if the only node that has used the file store dies during an upload.
 */
function startWithFirstFile(host: FilesHost): void {
  const start = (): void => {
    unlisten();
    host.use(filesRef).catch((error: unknown) => {
      if (host.state === 'running') host.parts.logger.error('the store of files did not start', { error });
    });
  };
  const unlisten = host.clusterParts.streamTable.listen((change) => {
    if (change.kind === 'set' && change.key.startsWith(fileStreamPrefix)) start();
  });
  if ([...(host.find(streams)?.directory.names() ?? [])].some((name) => name.startsWith(fileStreamPrefix))) start();
}
