/** The client for programs that are not members of the cluster, such as scripts and serverless functions. */
export { ClusterError, type ErrorCode } from '../../base/errors.ts';
export { RetryLaterError, UnrecoverableError } from '../../features/jobs/api/job-errors.ts';
export type {
  ClientCallOptions,
  ClientTask,
  ClusterClient,
  ClusterClientOptions,
  WorkOptions,
  WorkRequest,
} from './client-types.ts';
export { createClient } from './create-client.ts';
