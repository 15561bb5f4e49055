/** The largest questions that the history answers through a console. */
import assert from 'node:assert/strict';
import { askApi, type MeasuredNode, type Rig } from './rig.ts';

const [secondMs, dayMs] = [1000, 86_400_000];

export async function history(rig: Rig, node: MeasuredNode): Promise<void> {
  await askApi(node, 'resources/apply?timeoutMs=60000', { text: '{ kind: history, name: all }' });
  while (!(await askApi(node, 'readings/histories')).includes('"all"')) await rig.awaitQuiet();
  const toMs = Math.floor(Date.now() / secondMs) * secondMs;
  const fromMs = toMs - 50_000 * secondMs;
  const write = (points: readonly object[]): Promise<string> =>
    askApi(node, 'readings/write?timeoutMs=60000', { points });
  await rig.measure('write 50,000 points of one device', async () => {
    for (let first = 0; first < 50_000; first += 10_000) {
      const toPoint = (at: number): object => ({
        device: 'long/a',
        timeMs: fromMs + (first + at) * secondMs,
        properties: { v: at / 7 },
      });
      await write(rig.list(10_000, toPoint));
    }
  });
  const properties = Object.fromEntries(Array.from({ length: 10 }, (_, at) => [`p${at}`, at]));
  await rig.measure('write 10 properties of 10,000 devices', async () => {
    for (const part of ['a', 'b']) {
      await write(rig.list(5000, (at) => ({ device: `wide/${part}${at}`, timeMs: fromMs, properties })));
    }
  });
  const range = `from=${fromMs}&to=${toMs}`;
  const days = `query?product=long&every=day&zone=Europe/Berlin&from=${toMs - rig.count(3999) * dayMs}&to=${toMs}`;
  const questions = {
    '200,000 values of one series': `query?product=long&every=1s&aggregate=min&aggregate=max&aggregate=mean&aggregate=last&${range}`,
    '50,000 rows': `rows?product=long&every=1s&aggregate=mean&${range}`,
    '100,000 series': `query?product=wide&aggregate=mean&${range}`,
    '4,000 days in a time zone': days,
    'a page of 10,000 points': `?product=wide&limit=10000&${range}`,
  };
  const ask = async (path: string): Promise<void> => {
    const answer = await askApi(node, `readings/${path}&timeoutMs=60000`.replace('/?', '?'));
    assert.match(answer, /"(property|properties)"/);
  };
  for (const [name, path] of Object.entries(questions)) await rig.measure(name, () => ask(path));
  await rig.measure('12 questions for 4,000 days at once', () => Promise.all(rig.list(12, () => ask(days))));
  await rig.measure('compact it', () => askApi(node, 'readings/compact', {}));
  for (const [name, path] of Object.entries(questions)) await rig.measure(`${name} after that`, () => ask(path));
}
