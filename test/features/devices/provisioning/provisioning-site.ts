import assert from 'node:assert/strict';
import { loadProvisioner } from '../../../../src/features/devices/api/provisioning.ts';
import { join, type Talker } from '../network/listeners/fleet-site.ts';
import { Site } from '../network/listeners/site.ts';

export const productSecret = 'the-secret-of-product-p';

/** The resource of a product with provisioning. */
export function product(name = 'p', more = 'devices: any'): string {
  return `kind: product\nname: ${name}\nprovisioning:\n  secret: ${productSecret}\n  ${more}`;
}

export async function openSite(...others: readonly string[]): Promise<Site> {
  const site = await Site.open(...others);
  // The simulation does not wait for code that is loaded meanwhile.
  for (const name of site.running) await site.load(loadProvisioner(site.node(name)));
  return site;
}

/** Connects with the secret of the product. */
export function knock(site: Site, device: string, node = 'a', secret = productSecret): Promise<Talker> {
  return join(site, `${device}:${secret}`, [`${device.replace(/^tenant--acme\./, '')}/answer/provision`], { node });
}

/** The secret in an answer. */
export function secretIn(answer: string | undefined): string {
  const [, secret] = /"(?:password|accessToken|credentialsValue)":"([\da-f]{32})"/.exec(answer ?? '') ?? [];
  return secret ?? assert.fail(`no secret in ${answer}`);
}

/** Whether a login is admitted. */
export async function isAdmitted(site: Site, login: string, node = 'a'): Promise<boolean> {
  const client = await join(site, login, [], { node });
  const { state } = client;
  client.drop();
  return state === 'connected';
}

export function basic(login: string): string {
  return `Authorization: Basic ${btoa(login)}\r\n`;
}
