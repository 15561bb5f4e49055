import { markAsMayHaveRun, ClusterError, withoutCode } from '../../base/errors.ts';
import { optionError } from '../../base/option-checks.ts';
import { utf8Length } from '../../base/text.ts';
import type { JobStart } from '../../features/jobs/api.ts';
import type { JobContract } from '../../features/jobs/define-job.ts';
import { withProcessKeptAlive, NodeClock } from '../../io/nodejs/node-clock.ts';
import { clientCallOptions, toSentOptions } from './client-options.ts';
import type { ClusterClient, ClusterClientOptions } from './client-types.ts';
import { ClientWorker } from './client-worker.ts';
import { ConsoleRequests, toBody } from './console-requests.ts';

/** Limits of one request to a console. The rest of its 1 MiB is reserved for the name of the job. */
const [batchRunsMax, batchBytesMax] = [10_000, 1_000_000];

type Job = string | JobContract;

/**
 * Creates a client for the console at this URL, or for a load balancer in front of several. Throws `invalid-options`.
 *
 * @example
 * const client = createClient('http://127.0.0.1:7780', { token });
 * await client.startJob('invoice', { id: 'order-17', input: { cents: 350 } });
 */
export function createClient(url: string, options: ClusterClientOptions = {}): ClusterClient {
  const requests = new ConsoleRequests(url, options, withProcessKeptAlive(new NodeClock()));
  const post = async <Result>(path: readonly string[], body: unknown): Promise<Result> =>
    requests.requestAnyNode(
      `${path.map((part) => encodeURIComponent(part)).join('/')}?timeoutMs=${requests.timeoutMs}`,
      toBody(body),
    );
  return {
    startJob: async (job: Job, run: JobStart) =>
      (await post<{ isNew: boolean }>(['jobs', 'start'], { ...toSentOptions(run), name: toName(job) })).isNew,
    addJob: async (job, run) =>
      (await post<{ id: string }>(['jobs', 'add'], { ...toSentOptions(run), name: toName(job) })).id,
    startJobs: (job: Job, all: readonly JobStart[]) =>
      startInBatches(all, (runs) => post(['jobs', 'start-many'], { name: toName(job), runs: runs.map(toSentOptions) })),
    jobInfo: (job, id) =>
      requests.requestAnyNode(`jobs/info?${new URLSearchParams({ name: toName(job), id }).toString()}`, undefined),
    append: (stream, value, appendOptions) => post(['streams', stream, 'append'], { ...appendOptions, value }),
    publish: (topic, value, publishOptions) => post(['publish'], { ...publishOptions, topic, value }),
    call: async (service, method, input, callOptions) => {
      const settings = clientCallOptions.read('client.call', callOptions);
      const query = new URLSearchParams({ timeoutMs: String(settings.timeoutMs ?? requests.timeoutMs) });
      if (typeof service === 'object') query.set('version', service.version);
      const path = ['services', toName(service), method].map((part) => encodeURIComponent(part)).join('/');
      return requests.requestAnyNode(`${path}?${query.toString()}`, toBody(input), settings);
    },
    work: async (request, handler, workOptions = {}) => new ClientWorker(requests, request, handler, workOptions).run(),
  };
}

function toName(contract: string | { readonly name: string }): string {
  return typeof contract === 'object' ? contract.name : contract;
}

/** Sends the batches sequentially, so that the runs stay in order. */
async function startInBatches(
  runs: readonly JobStart[],
  start: (batch: readonly JobStart[]) => Promise<{ readonly isNew: readonly boolean[] }>,
): Promise<readonly boolean[]> {
  const results: boolean[] = [];
  try {
    for (const batch of toBatches(runs)) for (const isNew of (await start(batch)).isNew) results.push(isNew);
    return results;
  } catch (cause) {
    if (results.length === 0) throw cause;
    const { code, message, details } = ClusterError.from(cause, 'internal');
    const text = `the first ${results.length} runs are stored, but the request for the next ones failed: ${withoutCode(message)}`;
    // Mark the error as "may have run", because the earlier batches are stored.
    throw markAsMayHaveRun(new ClusterError(code, text, { cause, details }));
  }
}

function toBatches(runs: readonly JobStart[]): readonly (readonly JobStart[])[] {
  const unchecked: unknown = runs;
  if (!Array.isArray(unchecked)) throw optionError('runs', 'give an array', unchecked);
  const batches: JobStart[][] = [];
  let batch: JobStart[] = [];
  let bytes = 0;
  for (const run of runs) {
    const runBytes = utf8Length(toBody(toSentOptions(run))) + 1;
    if (batch.length === batchRunsMax || bytes + runBytes > batchBytesMax) {
      batches.push(batch);
      [batch, bytes] = [[], 0];
    }
    batch.push(run);
    bytes += runBytes;
  }
  return [...batches, batch];
}
