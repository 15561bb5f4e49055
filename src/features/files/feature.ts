import { must } from '../../base/assert.ts';
import { createLazyMethods } from '../../host/lazy-methods.ts';
import { defineFeature, extend, type FeatureHost } from '../../host/feature.ts';
import { tenantParts, tenantQuotas } from '../../host/tenant-part.ts';
import { registry } from '../../state/registry/feature.ts';
import { streams } from '../../state/streams/feature.ts';
import { deviceServices } from '../devices/api/device-services.ts';
import { devices } from '../devices/feature.ts';
import { filesForEdges, hubAccessOf } from '../edge/api/hub-files.ts';
import { edge } from '../edge/feature.ts';
import { redirectDownloadToEdge } from './edge-orders.ts';
import { fileStreamPrefix } from './file-names.ts';
import { createFilesClient } from './files-client.ts';
import { filesRef } from './files-ref.ts';
import type { FilesHostOptions } from './options.ts';
import { fileSpaceContract, filesContract, hubCacheContract } from './wires.ts';

type FilesHost = FeatureHost<FilesHostOptions>;

/** The file store. It starts on first use, if a download port or URL is configured, or when the cluster has a file. */
export const files = defineFeature({
  ...filesRef,
  needs: [streams],
  uses: [registry, devices, edge],
  load: () => import('./start.ts'),
  operations: () => import('./operations.ts'),
  extensions: [
    extend(tenantParts, () => import('./tenant-part.ts')),
    extend(tenantQuotas, () => import('./tenant-quota.ts')),
    extend(deviceServices, () => import('./device-parts.ts')),
    extend(filesForEdges, () => import('./edge-parts.ts')),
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
