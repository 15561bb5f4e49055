import assert from 'node:assert/strict';
import type { IStatefulSetSpec } from 'kubernetes-models/apps/v1/StatefulSetSpec';
import type { IContainer } from 'kubernetes-models/v1/Container';
import type { IProbe } from 'kubernetes-models/v1/Probe';
import type { IService } from 'kubernetes-models/v1/Service';
import type { IVolume } from 'kubernetes-models/v1/Volume';
import { addressToText } from '../../../src/base/address.ts';
import type { Image } from './image.ts';
import { isSelected, listKind, type Manifest, readData } from './manifests.ts';
import type { Container, ContainerPlan, Site } from './site.ts';

function isForClients({ spec }: IService): boolean {
  return spec?.clusterIP !== 'None' && spec?.type === undefined;
}

/** Does with a StatefulSet what Kubernetes does: a pod that is replaced keeps its name and its volume, and gets a new address. */
export class Pods {
  readonly #site: Site;
  readonly #image: Image;
  readonly #manifests: readonly Manifest[];
  readonly #family: 'ipv4' | 'ipv6';
  readonly #name: string;
  readonly #set: IStatefulSetSpec;
  readonly #container: IContainer;
  readonly #running = new Map<number, Container>();
  /** The address that DNS has for each pod. */
  readonly #published = new Map<number, string>();
  readonly #late = new Map<number, NodeJS.Timeout>();

  constructor(site: Site, image: Image, manifests: readonly Manifest[], family: 'ipv4' | 'ipv6') {
    this.#site = site;
    this.#image = image;
    this.#manifests = manifests;
    this.#family = family;
    const [set] = listKind(manifests, 'StatefulSet');
    this.#name = set?.metadata?.name ?? '';
    this.#set = set?.spec ?? assert.fail('there is no StatefulSet');
    this.#container = this.#set.template.spec?.containers[0] ?? assert.fail('the pod has no container');
  }

  get ordinals(): readonly number[] {
    return Array.from({ length: this.#set.replicas ?? 1 }, (_, at) => at);
  }

  get(at: number): Container {
    return this.#running.get(at) ?? assert.fail(`pod ${at} does not run`);
  }

  /** The address of a pod at a port that a Service has under this name. */
  addressOf(at: number, name: string, isWanted = isForClients): string {
    const { port = 0 } = this.#findService(isWanted).spec?.ports?.find((one) => one.name === name) ?? {};
    return addressToText({ host: this.get(at)[this.#family], port });
  }

  urlOf(at: number, probe: IProbe | undefined = this.#container.readinessProbe): string {
    const { scheme = 'HTTP', port: name, path } = probe?.httpGet ?? assert.fail('a probe is missing');
    const port = this.#container.ports?.find((one) => one.name === name)?.containerPort ?? Number(name);
    return `${scheme.toLowerCase()}://${addressToText({ host: this.get(at)[this.#family], port })}${path}`;
  }

  /** The variables of a pod. */
  readEnv(at: number): Readonly<Record<string, string>> {
    const env: Record<string, string> = {};
    for (const { name, value, valueFrom } of this.#container.env ?? []) {
      const from = valueFrom?.secretKeyRef;
      const field = valueFrom?.fieldRef?.fieldPath === 'metadata.name' ? `${this.#name}-${at}` : undefined;
      const given = value?.replaceAll(/\$\((\w+)\)/g, (all, other: string) => env[other] ?? all) ?? field;
      const text = from === undefined ? given : readData(this.#manifests, 'Secret', from.name)[from.key];
      if (text === undefined) assert.ok(from?.optional, `${name} has no value`);
      else env[name] = text;
    }
    return env;
  }

  async startAll(): Promise<void> {
    if (this.#set.podManagementPolicy === 'Parallel') await Promise.all(this.ordinals.map((at) => this.start(at)));
    else for (const at of this.ordinals) await this.start(at);
  }

  /** Resolves when the pod is ready. DNS is late: until the node runs and `dnsCacheMs` have passed, its name has no address or the old one. */
  async start(at: number, dnsCacheMs = 0): Promise<void> {
    const { command = this.#image.entry, args = [], startupProbe, livenessProbe } = this.#container;
    const { serviceName } = this.#set;
    const headless = this.#findService(
      ({ metadata, spec }) => metadata?.name === serviceName && spec?.clusterIP === 'None',
    );
    const pod = await this.#site.createContainer({ env: this.readEnv(at), ...this.#readMounts(at) });
    this.#running.set(at, pod);
    pod.start([...command, ...args]);
    await pod.probe(this.urlOf(at, startupProbe));
    await pod.probe(this.urlOf(at, livenessProbe));
    const publish = (): unknown =>
      this.#late.set(
        at,
        setTimeout(() => this.#publish(at, pod[this.#family]), dnsCacheMs),
      );
    const isEarly = headless.spec?.publishNotReadyAddresses === true;
    if (isEarly) publish();
    await pod.probe(this.urlOf(at));
    if (!isEarly) publish();
  }

  /** Runs the hook, which must shut the node down gracefully within the grace period. */
  async stop(at: number): Promise<void> {
    const pod = this.get(at);
    const graceMs = (this.#set.template.spec?.terminationGracePeriodSeconds ?? 30) * 1000;
    const [code] = await Promise.all([
      pod.main.exit(graceMs),
      pod.run(this.#container.lifecycle?.preStop?.exec?.command ?? []),
    ]);
    assert.equal(code, 0);
    await pod.remove();
  }

  async kill(at: number): Promise<void> {
    await this.get(at).remove();
    this.#publish(at, undefined);
  }

  /** Publishes no more names. */
  close(): void {
    for (const timer of this.#late.values()) clearTimeout(timer);
  }

  #findService(isWanted: (service: IService) => boolean): IService {
    const { labels } = this.#set.template.metadata ?? {};
    const found = listKind(this.#manifests, 'Service').filter(
      (one) => isSelected(one.spec?.selector, labels) && isWanted(one),
    );
    assert.equal(found.length, 1, 'one Service must fit');
    return found[0] ?? assert.fail();
  }

  #publish(at: number, host: string | undefined): void {
    if (host === undefined) this.#published.delete(at);
    else this.#published.set(at, host);
    const { serviceName } = this.#set;
    const names = [...this.#published].map(([one, own]) => [`${this.#name}-${one}.${serviceName}`, [own]] as const);
    this.#site.setNames(
      new Map<string, readonly string[]>([...names, [serviceName ?? '', [...this.#published.values()]]]),
    );
  }

  #readMounts(at: number): Pick<ContainerPlan, 'files' | 'volumes'> {
    const { volumes: declared = [], securityContext } = this.#set.template.spec ?? {};
    const owner = { user: 0, group: securityContext?.fsGroup ?? 0, mode: '2775' };
    const files: Record<string, string> = {};
    const volumes: Record<string, string> = {};
    for (const { name, mountPath } of this.#container.volumeMounts ?? []) {
      const volume = declared.find((one) => one.name === name);
      if (this.#set.volumeClaimTemplates?.some(({ metadata }) => metadata?.name === name) === true) {
        volumes[mountPath] = this.#site.volume(`${name}-${at}`, owner);
        // A new volume has this folder.
        this.#site.volume(`${name}-${at}/lost+found`, owner);
      } else if (volume?.emptyDir === undefined) {
        for (const [path, text] of this.#readFiles(volume ?? assert.fail(name))) files[`${mountPath}/${path}`] = text;
      } else volumes[mountPath] = this.#site.emptyFolder();
    }
    return { files, volumes };
  }

  #readFiles({ name, secret, configMap }: IVolume): readonly (readonly [path: string, text: string])[] {
    const data =
      secret === undefined
        ? readData(this.#manifests, 'ConfigMap', configMap?.name)
        : readData(this.#manifests, 'Secret', secret.secretName);
    const items = (secret ?? configMap)?.items;
    if (items === undefined) return Object.entries(data);
    return items.map(({ key, path }) => [path, data[key] ?? assert.fail(`the volume ${name} has no ${key}`)]);
  }
}
