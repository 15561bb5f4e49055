import { defaultFileBytes } from '../../cluster/access/tenant.js';
import { ClusterError } from '../../base/errors.js';
import { findTenant } from '../../base/tenant-names.js';
import type { FeatureHost } from '../../host/feature.js';
import { registry } from '../../state/registry/feature.js';
import type { NodeStreams } from '../../state/streams/api/engine.js';
import { streams as streamsFeature } from '../../state/streams/feature.js';
import { hubAccessOf } from '../edge/api/hub-files.js';
import { Catalog } from './catalog.js';
import { DiskClaims } from './disk-claims.js';
import { DiskReserve } from './disk-reserve.js';
import { download } from './download.js';
import { FileStore } from './file-store.js';
import { fileUrlContract } from './file-url.js';
import type { RunningFiles } from './files-ref.js';
import { openFilePort } from './http/file-port.js';
import { HubCache } from './hub-cache.js';
import type { Quotas } from './machine/catalog-rules.js';
import type { FilesHostOptions } from './options.js';
import { SignedContents } from './signed-contents.js';
import { Sweeper } from './sweeper.js';
import { upload } from './upload.js';

type FilesHost = FeatureHost<FilesHostOptions>;

const [defaultCountMax, tenantCountMax] = [1000, 100];
const defaultHubBytes = 1024 ** 3;

/** Starts the file feature, with which a node stores and serves files. */
export async function start(host: FilesHost): Promise<RunningFiles> {
  const { clock, logger, secrets } = host.environment;
  const { rpc } = host.clusterParts;
  const { streams } = await host.use(streamsFeature);
  const shared = { streams, rpc, clock, logger, secrets };
  const contents = new SignedContents({
    ...shared,
    access: { findTenant: (name) => host.parts.access.findTenant(name) },
  });
  const options = host.options.files ?? {};
  const port = await openFilePort(host, options, contents);
  const url = options.url?.replace(/\/$/, '') ?? port?.url;
  // Announce the base URL in a tag of a service, so that any node can build signed URLs that point to this one.
  const urlService = url && rpc.register(fileUrlContract, { url: () => url }, { id: 'node', tags: { url } });
  const catalog = new Catalog(host.api(registry), secrets, (name) => findQuotas(host, name));
  const canSweep = (): boolean => host.storage !== undefined && host.api(registry).isPresent;
  const sweeper = new Sweeper({ ...shared, catalog, canSweep });
  const claims = new DiskClaims(clock, host.storage?.readHeadroom);
  const reserve = new DiskReserve({ ...shared, self: host.name, claims });
  const hubCache = host.options.edge && createHubCache(host, streams, reserve);
  await hubCache?.start();
  return {
    store: new FileStore({ ...shared, catalog, sweeper, reserve }),
    catalog,
    sweeper,
    claims,
    contents,
    copies: hubCache,
    upload,
    download,
    stop: async () => {
      if (urlService) urlService.stop();
      sweeper.stop();
      hubCache?.stop();
      await port?.close();
    },
  };
}

function createHubCache(host: FilesHost, streams: NodeStreams, reserve: DiskReserve): HubCache {
  const { clock, logger, secrets } = host.environment;
  const hub = () => {
    const { files } = hubAccessOf(host);
    if (files === undefined) throw new ClusterError('unavailable', 'this cluster is not connected with a hub now');
    return files;
  };
  const bytesMax = host.options.files?.hubBytesMax ?? defaultHubBytes;
  return new HubCache({ self: host.name, streams, hub, bytesMax, reserve, clock, logger, secrets });
}

function findQuotas({ options, parts }: FilesHost, name: string): Quotas {
  const { bytesMax = Infinity, countMax = defaultCountMax } = options.files ?? {};
  const cluster = { bytesMax, countMax };
  const owner = findTenant(name);
  if (owner === undefined) return { cluster, tenant: undefined };
  const tenant = parts.access.findTenant(owner);
  if (tenant === undefined) throw new ClusterError('not-found', `this node does not run tenant/${owner}`);
  return { cluster, tenant: { bytesMax: tenant.fileBytesMax ?? defaultFileBytes, countMax: tenantCountMax } };
}
