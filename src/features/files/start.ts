import { defaultFileBytes } from '../../cluster/access/tenant.ts';
import { ClusterError } from '../../base/errors.ts';
import { findTenant } from '../../base/tenant-names.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { registry } from '../../state/registry/feature.ts';
import type { NodeStreams } from '../../state/streams/api/engine.ts';
import { streams as streamsFeature } from '../../state/streams/feature.ts';
import { hubAccessOf } from '../edge/api/hub-files.ts';
import { Catalog } from './catalog.ts';
import { DiskClaims } from './disk-claims.ts';
import { DiskReserve } from './disk-reserve.ts';
import { download } from './download.ts';
import { FileStore } from './file-store.ts';
import { fileUrlContract } from './file-url.ts';
import type { RunningFiles } from './files-ref.ts';
import { openFilePort } from './http/file-port.ts';
import { HubCache } from './hub-cache.ts';
import type { Quotas } from './machine/catalog-rules.ts';
import type { FilesHostOptions } from './options.ts';
import { SignedContents } from './signed-contents.ts';
import { Sweeper } from './sweeper.ts';
import { upload } from './upload.ts';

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
