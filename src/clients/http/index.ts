/** The client for programs that are not members of the cluster, such as scripts and serverless functions. */
export { ClusterError, type ErrorCode } from '../../base/errors.js';
export { RetryLaterError, UnrecoverableError } from '../../features/jobs/api/job-errors.js';
export type { ClientTask, ClusterClient, ClusterClientOptions, WorkOptions, WorkRequest } from './client-types.js';
export { createClient } from './create-client.js';
