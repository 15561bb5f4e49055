/** An HTTP worker of the job `export`. It prints each run that begins or is cancelled. Its runs last until it gets SIGTERM. */
import { once } from 'node:events';
import { createClient } from 'scalebus/client';

const stopping = new AbortController();
const stopped = once(process, 'SIGTERM').then(() => stopping.abort());
const client = createClient(process.argv[2], { token: process.env.SCALEBUS_TOKEN });

// The worker has free slots, so it would also get a run that is repeated.
await client.work(
  { job: 'export', concurrency: 10 },
  async ({ run, attempt, signal }) => {
    process.stdout.write(`${run} began attempt ${attempt}\n`);
    signal.addEventListener('abort', () => process.stdout.write(`${run} was cancelled\n`));
    await stopped;
    return `exported ${run}`;
  },
  { signal: stopping.signal, onError: (error) => process.stderr.write(`${error.message}\n`) },
);
