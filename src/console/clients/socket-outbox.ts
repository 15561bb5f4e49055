/** The JSON of a message. A long one is UTF-8 already. */
export type SocketText = string | Uint8Array;

interface Place {
  text: SocketText;
  isReady: boolean;
}

/** Keeps the messages of one WebSocket in their order while the text of one of them is being written. */
export class SocketOutbox {
  readonly #write: (text: SocketText) => void;
  readonly #places = new Set<Place>();
  #waitingLength = 0;

  constructor(write: (text: SocketText) => void) {
    this.#write = write;
  }

  /** The characters or bytes that wait for an earlier message. */
  get waitingLength(): number {
    return this.#waitingLength;
  }

  send(text: SocketText): void {
    if (this.#places.size === 0) this.#write(text);
    else this.#add({ text, isReady: true });
  }

  /** Keeps a place for a message. `standIn` is sent there if the promise rejects, or if `flush` comes first. */
  sendLater(text: Promise<SocketText>, standIn: string): void {
    const place: Place = { text: standIn, isReady: false };
    const fill = (given: SocketText): void => {
      if (!this.#places.has(place)) return;
      this.#waitingLength += given.length - standIn.length;
      [place.text, place.isReady] = [given, true];
      this.#sendWhile(({ isReady }) => isReady);
    };
    this.#add(place);
    text.then(fill, () => fill(standIn));
  }

  /** Sends all that waits, before the socket closes. */
  flush(): void {
    this.#sendWhile(() => true);
  }

  #add(place: Place): void {
    this.#places.add(place);
    this.#waitingLength += place.text.length;
  }

  #sendWhile(isDue: (place: Place) => boolean): void {
    for (const place of this.#places) {
      if (!isDue(place)) return;
      this.#places.delete(place);
      this.#waitingLength -= place.text.length;
      this.#write(place.text);
    }
  }
}
