import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { firstNodes, type Installation } from './installation.ts';
import type { MachineName, Machines } from './machines.ts';

const password = 'the password of Prometheus';

async function addPrometheus(machines: Machines): Promise<void> {
  machines.folder.write('monitoring.yaml', `{ kind: account, name: prometheus, key: ${password}, view: [metrics] }`);
  await machines.type('npx scalebus apply -f monitoring.yaml --wait --timeout 90s');
}

/** Waits until the checks that are not 0 are exactly these. The disk is that of the machine, so it may have a notice. */
async function untilMetric(machines: Machines, name: MachineName, expected: string): Promise<void> {
  // Prometheus would refuse an expired certificate, and report the node as down.
  const scrape = `curl -fsS --insecure --user 'prometheus:${password}' https://${machines.hostOf(name)}:7780/metrics > metrics.txt`;
  const found = `grep ^scalebus_health metrics.txt | grep -v -e ' 0$' -e '"disk"} 1$' | tr -d '"'`;
  await machines.type(
    `until ${scrape} && grep -q ^scalebus_health metrics.txt && [ "$(${found})" = '${expected}' ]; do sleep 2; done`,
  );
}

/** Fails unless all health checks of the first nodes pass. */
export async function checkNoFindings({ machines }: Installation): Promise<void> {
  await addPrometheus(machines);
  for (const name of firstNodes) await untilMetric(machines, name, '');
}

/** Lets the certificate of `b` expire, and renews it. Its open connections stay meanwhile. Call `checkNoFindings` first. */
export async function expireCertificate(installation: Installation): Promise<void> {
  const { machines } = installation;
  await machines.type(
    'cp b.pem valid.pem; openssl req -new -key b.key -subj /CN=b | openssl x509 -req -CA ca.pem -CAkey ca.key -set_serial 2 -days 0 -out b.pem',
  );
  await untilMetric(machines, 'b', 'scalebus_health{check=certificate} 2');
  await assert.rejects(
    machines.type('npx scalebus status --check'),
    /certificate \S*b\.pem \(cert\) stopped: It expired/,
  );
  await machines.type('mv valid.pem b.pem');
  await untilMetric(machines, 'b', '');
}

/** Fills the disks of all nodes, and frees them with a lower retention. It needs `diskMebibytes: 128`. Call `checkNoFindings` first. */
export async function fillDisks({ machines }: Installation): Promise<void> {
  const apply = (retention: string): Promise<string> => {
    const account = `{ kind: account, name: camera, key: ${password}, append: [images] }`;
    machines.folder.write(
      'images.yaml',
      `{ kind: stream, name: images, retention: { ${retention} } }\n---\n${account}`,
    );
    return machines.type('npx scalebus apply -f images.yaml --wait --timeout 90s');
  };
  await apply('bytes: 40MB');
  machines.folder.write('image.json', JSON.stringify({ value: randomBytes(375_000).toString('base64') }));
  const url = ` https://${machines.hostOf('a')}:7780/api/streams/images/append`;
  await machines.type(
    `curl -fsS --fail-early --user 'camera:${password}' -H 'content-type: application/json' -d @image.json${url.repeat(60)}`,
  );

  for (const name of firstNodes) machines.fillDisk(name, 0.019);
  for (const name of firstNodes) {
    await machines.type(`until npx scalebus status 2>&1 | grep 'disk of node ${name}.*It is full'; do sleep 2; done`);
  }
  await assert.rejects(machines.type('npx scalebus status --check'), /It is full/);
  await assert.rejects(machines.type('npx scalebus stream append images 1 --timeout 3s'));

  assert.match(await apply('events: 1'), /deletes all but the newest 1 records; this cannot be undone/);
  for (const name of firstNodes) await untilMetric(machines, name, '');
}
