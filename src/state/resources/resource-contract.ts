import { call, defineService, type MethodDefinition, type ServiceContract } from '../../cluster/rpc/contract.js';
import type { Verdict } from './resource-checker.js';
import type { StoredResource } from './stored-resource.js';
import type {
  NodeReport,
  ResourceCommit,
  ResourceDifference,
  ResourceInfo,
  ResourceRevision,
  ResourceSource,
} from './api.js';

/** Asks for a report. With a revision, the node answers when it has applied it, and leaves out the resources that need no attention. */
export interface ReportQuery {
  readonly revision?: number;
  readonly waitMs?: number;
}

type Call<In, Out> = MethodDefinition<'call', In, Out>;
type Filter = { readonly filter?: string | undefined };

/** `report` and `check` concern the node that is called. The others concern the cluster: see `Resources`. */
export type ResourceMethods = {
  readonly apply: Call<readonly ResourceSource[], ResourceCommit>;
  readonly diff: Call<readonly ResourceSource[], readonly ResourceDifference[]>;
  readonly get: Call<Filter, readonly ResourceInfo[]>;
  readonly history: Call<Filter, readonly ResourceRevision[]>;
  readonly rollback: Call<Filter & { readonly revision?: number | undefined }, ResourceCommit>;
  readonly delete: Call<readonly string[], ResourceCommit>;
  readonly status: Call<ReportQuery, readonly NodeReport[]>;
  readonly report: Call<ReportQuery, NodeReport>;
  readonly check: Call<readonly StoredResource[], readonly Verdict[]>;
};

const read = { idempotent: true };

/** The built-in service of each node that runs resources. */
export const resourceContract: ServiceContract<ResourceMethods> = defineService<ResourceMethods>('scalebus.resources', {
  version: '1.0.0',
  methods: {
    apply: call(),
    diff: call(read),
    get: call(read),
    history: call(read),
    rollback: call(),
    delete: call(),
    status: call(read),
    report: call(read),
    check: call(read),
  },
});
