import { pickRandom, type Random, shuffle } from '../../src/base/random.ts';
import { addressOf, type Site } from './site.ts';
import { dayMs } from './workload.ts';

/** Something that happens in every installation, and that its users should not notice. */
export interface RoutineEvent {
  readonly kind: keyof typeof procedures;
  /** Time since the start of the day. An event also waits for the end of the previous one. */
  readonly atMs: number;
  /** Seeds the choices of this event, so that they stay the same when other events are left out. */
  readonly seed: number;
}

/** Each procedure does what docs/guide/production.md tells an operator to do. */
const procedures = {
  'rolling restart': (site, random) => restartInTurn(site, random, (name) => site.sim.stop(name)),
  'rolling restart with drain': (site, random) => restartInTurn(site, random, (name) => drain(site, name)),
  'restart of all nodes': (site, random) =>
    site.whileClosed(async () => {
      await Promise.all(site.servers.map((name) => site.sim.stop(name)));
      await site.sleep(random.below(5000));
      await Promise.all(site.servers.map((name) => site.startServer(name)));
      await untilHealthy(site);
    }),
  'added node': async (site) => {
    await addServer(site);
  },
  'added and removed node': async (site, random) => {
    const name = await addServer(site);
    await site.sleep(random.below(10_000));
    await removeServer(site, name);
  },
  'replaced voter': async (site, random) => {
    const old = pickRandom(random, site.voters);
    const name = await addServer(site);
    await site.http.post('registry/voters/add', { node: name });
    await site.http.post('registry/voters/remove', { address: addressOf(old) });
    site.voters.splice(site.voters.indexOf(old), 1, name);
    await removeServer(site, old);
  },
  'reconnect of clients': async (site, random) => {
    for (const device of site.devices) if (random.below(2) === 0) device.reconnect();
  },
  'reconnect of workers': async ({ http }) => http.endResponses(),
  'proxy that ends long responses': async ({ http }) => {
    http.responseLimitMs = 15_000;
    http.endResponses();
  },
  'cut of the line to the edge': async (site, random) => {
    const { faults } = site.sim.network;
    faults.partition(['edge'], [...site.servers, 'app']);
    await site.sleep(1000 + random.below(20_000));
    faults.heal();
  },
} satisfies Record<string, (site: Site, random: Random) => Promise<void>>;

/** Draws two or three events. A site has three spare machines, which is enough for any of them. */
export function drawEvents(random: Random): readonly RoutineEvent[] {
  const kinds = Object.keys(procedures) as RoutineEvent['kind'][];
  return Array.from({ length: 2 + random.below(2) }, () => ({
    kind: pickRandom(random, kinds),
    atMs: random.below(dayMs * 0.8),
    seed: random.below(2 ** 30),
  })).toSorted((left, right) => left.atMs - right.atMs);
}

export function runEvent(site: Site, { kind }: RoutineEvent, random: Random): Promise<void> {
  return procedures[kind](site, random);
}

async function restartInTurn(site: Site, random: Random, stop: (name: string) => Promise<void>): Promise<void> {
  const names = [...site.servers];
  shuffle(random, names);
  for (const name of names) {
    await stop(name);
    await site.sleep(random.below(8000));
    await site.startServer(name);
    await untilHealthy(site);
  }
}

async function drain(site: Site, name: string): Promise<void> {
  await site.http.post('drain', { node: name, waitMs: 120_000 });
  // The node is already stopping, so this only waits for its end.
  await site.sim.stop(name);
}

async function addServer(site: Site): Promise<string> {
  const [name = ''] = site.spares.splice(0, 1);
  await site.startServer(name);
  site.servers.push(name);
  await untilHealthy(site);
  return name;
}

async function removeServer(site: Site, name: string): Promise<void> {
  await drain(site, name);
  site.servers.splice(site.servers.indexOf(name), 1);
  await site.http.post('lose', { node: name, yes: true });
  await untilHealthy(site);
}

/** Waits as an operator does for `scalebus status --check`. */
async function untilHealthy(site: Site): Promise<void> {
  let faults: unknown[] = [];
  const isHealthy = async (): Promise<boolean> => {
    const reports = await site.app.resources.status();
    // A warning about secrets passes by itself, so waiting would hide it. With an unchanged key there must be none.
    const warnings = reports.flatMap(({ concerns = [] }) => concerns);
    const aboutSecrets = warnings.filter(({ subject }) => subject.startsWith('secrets '));
    faults = reports.flatMap<unknown>(({ node, state, concerns = [] }) =>
      state === 'ready' ? concerns : [`${node} ${state}`, ...concerns],
    );
    if (aboutSecrets.length > 0) throw new Error('the data key has not changed, but status warns of secrets');
    return faults.length === 0 && reports.length === site.servers.length + 1;
  };
  await site.until(isHealthy, 'a healthy cluster', { everyMs: 1000, maxMs: 90_000 }).catch((cause: unknown) => {
    throw new Error(`status --check does not pass: ${JSON.stringify(faults)}`, { cause });
  });
}
