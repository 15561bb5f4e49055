import type { Clock } from '../../base/clock.ts';
import { WarningLog } from '../../base/warning-log.ts';
import { Listeners } from '../../base/listeners.ts';
import type { LogFields, Logger } from '../../base/logger.ts';
import { upgradeAdvice } from './old-peers.ts';

/** A link error that an operator must fix. */
export type LinkErrorKind = keyof typeof messages;

/** An error of the link to one node. */
export interface LinkErrorReport {
  readonly fault: LinkErrorKind;
  readonly node: string;
  readonly fields: LogFields;
}

/** Logs why nodes have no link, with cause and remedy. */
export class LinkErrorLog {
  /** Listeners for every report, including those that the rate-limited log omits. */
  readonly reports: Listeners<LinkErrorReport> = new Listeners();
  readonly #log: WarningLog;

  constructor(clock: Clock, logger: Logger) {
    this.#log = new WarningLog(clock, logger);
  }

  /**
   * Logs an error and notifies the listeners. `node` is the name of the other node, or its address if the name is not
   * known.
   */
  report(kind: LinkErrorKind, node: string, fields: LogFields = {}): void {
    this.#log.warn(messages[kind], node, { node, ...fields });
    this.reports.tell({ fault: kind, node, fields });
  }
}

const messages = {
  'same-name':
    'there is no link to a node, because another node has the name of this one and took its place: give each node its own name',
  'wrong-key': 'there is no link to a node, because it has another cluster key: give all nodes the same key',
  'wrong-certificate':
    'there is no link to a node, because its TLS certificate does not contain its name: give it a certificate for this name',
  'tls-failed':
    'there is no link to a node, because its TLS handshake fails: give it the option tls with a valid certificate of an authority in tls.ca, or stop it',
  refused:
    'there is no link to a node, because it refuses this one: give both the same key, and this node a TLS certificate for its own name',
  'held-back':
    'there is no link to a node, because too many wrong keys have come to it from this address: give all nodes and commands the same key',
  'old-dialer': `a node, edge or command was refused, because it is older than 0.4.0: ${upgradeAdvice}`,
  'old-member': `there is no link to a member, because it is older than 0.4.0: ${upgradeAdvice}`,
  'plain-peer': 'a node, edge or command was refused, because it cannot encrypt its link: upgrade it to 0.5.0',
  'wrong-version':
    'there is no link to a node, because its version is too old or too new for this one: update the older node',
  unreachable:
    'there is no link to a member, so that it gets no events and no calls from here: check that it can be reached by TCP at its address',
  'protocol-error':
    'a link was closed, because one side broke the protocol: update both nodes; if it happens again, report it',
  'guests-full':
    'a guest was refused, because too many guests are connected to this node: connect guests to several nodes',
} as const;
