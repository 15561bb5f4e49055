import type { Clock } from '../../../base/clock.js';
import { standingMs } from '../../../base/collections/overload-queue.js';
import { Alarm } from '../../../base/time/alarm.js';
import type { Concern } from '../../../host/concerns.js';
import { limitMin, LoginLimit } from '../machine/login-limit.js';
import { ClientQueue } from './client-queue.js';

/** A client whose CONNECT has arrived. A silent connection is none, so it takes no place. */
export interface PendingLogin {
  readonly remote: string;
  readonly begin: () => void;
}

/** Keeps a turn of the event loop short. */
const beginsPerTurn = 64;
/** While the oldest login is overdue, it loses its place this often. The next login then shows whether it is stuck, or all are slow. */
const probeMs = 250;
/** After this time without a waiting login, the measurements of the last overload are out of date. */
const forgetMs = 10_000;
/** Messages that wait longer than this show a backlog, which each new client would add to. */
const messageWaitMsMax = 1500;
/** It takes about this many late messages to show it. */
const messageSample = 32;

/** Admission control: begins only as many logins as the cluster finishes in time. See docs/decisions/0130-admission-control.md. */
export class LoginQueue {
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  readonly #alarm: Alarm;
  /** When each began, the oldest first. */
  readonly #running = new Map<PendingLogin, number>();
  readonly #waiting = new ClientQueue<PendingLogin>();
  /** That one, and those before the TLS handshakes. */
  readonly #queues = [this.#waiting];
  #limit = new LoginLimit();
  #waitedMs = Infinity;
  /** The start of the newest login that has succeeded in time. */
  #quickMs = -Infinity;
  #probedMs = -Infinity;
  #lastDurationMs = 0;
  /** A moving average, so that one slow message changes little. */
  #messageWaitMs = 0;
  #backlogUntilMs = -Infinity;
  /** The messages since the last outcome, and when the first of them came. */
  #unansweredCount = 0;
  #unansweredSinceMs = 0;

  /** The owner closes a connection that is not admitted within `timeoutMs`. */
  constructor(clock: Clock, timeoutMs = Infinity) {
    this.#timeoutMs = timeoutMs;
    this.#clock = clock;
    this.#alarm = new Alarm(clock, () => this.#proceed());
  }

  get waitingCount(): number {
    return this.#queues.reduce((sum, { size }) => sum + size, 0);
  }

  /** For how long the oldest login has waited. */
  get waitMs(): number {
    const now = this.#clock.now();
    return now - Math.min(...this.#queues.map(({ oldest }) => oldest?.sinceMs ?? now));
  }

  /** For how long the oldest login with a place has run. */
  get runMs(): number {
    const [beganMs] = this.#running.values();
    return beganMs === undefined ? 0 : this.#clock.now() - beganMs;
  }

  /** Enough logins wait to fill all places again, so work that only prepares more of them can wait too. */
  get isCrowded(): boolean {
    return this.#waiting.size >= this.#limit.limit;
  }

  /** A queue for the TLS handshakes of a listener, whose clients count as waiting too. */
  createHandshakeQueue(): ClientQueue<PendingLogin> {
    const queue = new ClientQueue<PendingLogin>();
    this.#queues.push(queue);
    return queue;
  }

  /** Begins the login now or later. The caller MUST call `cancel` when the connection closes, and `end` when the work is over. */
  add(login: PendingLogin): void {
    const now = this.#clock.now();
    if (this.#waiting.size === 0) {
      if (now - this.#waitedMs > forgetMs) [this.#limit, this.#waitedMs] = [new LoginLimit(), Infinity];
      if (this.#hasPlace) return this.#begin(login);
    }
    this.#waiting.add(login, now);
    this.#plan();
  }

  /** The client has gone. A login that has begun keeps its place, because the check of its password goes on. */
  cancel(login: PendingLogin): void {
    if (this.#waiting.delete(login)) this.#waitedMs = this.#clock.now();
  }

  /** Frees the place of a login. Only an admitted one has done all the work, so only its duration counts. Idempotent. */
  end(login: PendingLogin, isAdmitted: boolean): void {
    const beganMs = this.#running.get(login);
    if (beganMs === undefined) return;
    this.#running.delete(login);
    const now = this.#clock.now();
    if (isAdmitted && now < beganMs + this.#limit.overdueMs) this.#quickMs = Math.max(this.#quickMs, beganMs);
    if (isAdmitted) this.#lastDurationMs = now - beganMs;
    if (this.#waiting.size === 0 || now < this.#backlogUntilMs) this.#limit.pause();
    else if (isAdmitted) this.#limit.measure(beganMs, now);
    this.#plan();
  }

  /** The message of a connected client begins to wait. In a stall no message ends, so only this shows the backlog. */
  noteArrival(nowMs: number): void {
    if (this.#unansweredCount === 0) this.#unansweredSinceMs = nowMs;
    this.#unansweredCount += 1;
    const isStalled = this.#unansweredCount > messageSample && nowMs - this.#unansweredSinceMs > messageWaitMsMax;
    if (isStalled) this.#backlogUntilMs = nowMs + messageWaitMsMax / 2;
  }

  /** The message of a connected client has its outcome. Connected clients come first, so only a few logins run while their messages are late. */
  noteOutcome(cameAtMs: number): void {
    const now = this.#clock.now();
    this.#messageWaitMs += (now - cameAtMs - this.#messageWaitMs) / messageSample;
    this.#unansweredCount = 0;
    if (this.#messageWaitMs > messageWaitMsMax) this.#backlogUntilMs = now + messageWaitMsMax / 2;
  }

  /** The warning for `status` and the console, while logins queue up. */
  findConcerns(): readonly Concern[] {
    if (this.waitMs <= standingMs) return [];
    const message = `${this.waitingCount} clients wait to log in, the oldest for ${Math.round(this.waitMs / 1000)} s.`;
    const remedy =
      'This passes by itself when a fleet reconnects. If it lasts, check the CPU load and any authentication server, or add nodes.';
    return [{ kind: 'at-risk', subject: 'MQTT logins', message, remedy }];
  }

  get #hasPlace(): boolean {
    return this.#running.size < (this.#clock.now() < this.#backlogUntilMs ? limitMin : this.#limit.limit);
  }

  #begin(login: PendingLogin): void {
    this.#running.set(login, this.#clock.now());
    login.begin();
  }

  #plan(): void {
    if (this.#waiting.size === 0) return;
    if (this.#hasPlace) return this.#alarm.set(this.#clock.now());
    const [oldestMs = 0] = this.#running.values();
    this.#alarm.set(Math.max(oldestMs + this.#limit.overdueMs, this.#probedMs + probeMs));
  }

  /** A login that would time out before its end never begins. Its work would be lost, and would delay the others. */
  #skipHopeless(now: number): void {
    const waitMsMax = Math.max(this.#timeoutMs - this.#lastDurationMs, this.#timeoutMs / 2);
    const queue = this.#waiting;
    while (queue.oldest !== undefined && now - queue.oldest.sinceMs > waitMsMax) this.cancel(queue.oldest.item);
  }

  #proceed(): void {
    if (this.#waiting.size === 0) return;
    const now = this.#clock.now();
    // An overdue login that a later one has overtaken is stuck, as when the node of its session has failed. It goes on without a place.
    for (const [login, beganMs] of this.#running) {
      if (now < beganMs + this.#limit.overdueMs) break;
      if (beganMs >= this.#quickMs) {
        if (now < this.#probedMs + probeMs) break;
        this.#probedMs = now;
      }
      this.#running.delete(login);
    }
    this.#skipHopeless(now);
    for (let count = 0; count < beginsPerTurn && this.#hasPlace; count += 1) {
      const login = this.#waiting.take(now);
      if (login === undefined) break;
      this.#waitedMs = now;
      this.#begin(login);
    }
    this.#plan();
  }
}
