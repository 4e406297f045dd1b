// Checks each frame and record against the ones before it: FORMAT.md, 8.

class Log {
  tree = new Tree();
  calls = new Calls();
  passed = { members: 0, records: 0 };
  /** Where the verification stands. */
  place = { file: "", frame: 0, record: 0 };
  /** Index of the first record that is not pruned. */
  first = 0;
  /** False if tiles do not give the tree of the pruned records: then no root is compared. */
  hasTree = true;
  /** What `prune` records let go. */
  pruned = 0;
  origin = "";
  /** The log's key as its records name it, and whether they ever named one of the trust file. */
  key = { text: "", wasTrusted: false, hasChanged: false };
  /** The checkpoint that the newest seal ended. */
  sealed = { size: 0, hash: "" };
  lead = { term: integer(-1), node: 0 };
  clocks = 0;
  /** @type {Frame | undefined} */
  last;
  /** @type {Stop | undefined} */
  unsupported;

  /** @param {Trust} trust */
  constructor(trust) {
    this.trust = trust;
  }

  /** @type {(origin: string) => boolean} */
  trusts(origin) {
    return this.trust.logs.some(({ name }) => name === origin);
  }

  /** @type {(frame: Frame) => void} */
  checkHeader(frame) {
    const { last, place } = this;
    const isCut = !last && this.first > 0;
    if (isCut) place.frame = Number(frame.number);
    must(frame.number === place.frame, "frame_number");
    must(frame.index === place.record, "first_index");
    must(isCut || beginsWith(frame.chain, last?.hash ?? new Uint8Array(32)), "chain");
    if (!last) return;
    must(beginsWith(frame.logId, last.logId), "log_id");
    must(frame.wall >= last.wall, "wall");
    must(frame.term >= last.term, "term");
    must(frame.logIndex >= last.logIndex, "log_index");
    must(frame.epoch === last.epoch || frame.epoch === last.epoch + 1, "config_epoch");
  }

  /** `isVouched`: a key of the trust file has signed a note of this directory. Returns the record
   * if it has the signatures of a key change, which are left to `checkKeyChange`.
   * @type {(frame: Frame, bytes: Uint8Array, isVouched: boolean) => Fields | undefined} */
  add(frame, bytes, isVouched) {
    const index = this.place.record;
    this.tree.push(sha256(LEAF, bytes), 1);
    const record = readRecord(bytes, this.passed);
    if (!record) {
      must(index > 0, "record");
      this.unsupported ??= this.placed(new Stop("unsupported", "unreadable"));
      return;
    }
    must(integer(record.t) === frame.wall, "record_time");
    must(record.node === frame.node, "record_node");
    must((record.k === "genesis") === (index === 0), "genesis");
    if (index === 0) {
      this.origin ||= record.origin;
      const isRight = this.trusts(record.origin) && this.origin === record.origin;
      must(isRight || isVouched, "other_log", "unreadable");
      must(isRight, "origin");
      must(beginsWith(sha256(utf8(`${this.origin}\n`), bytes), frame.logId), "log_id");
      this.calls.continues = "prior" in record;
    }
    const isNew = this.last ? this.last.epoch !== frame.epoch : this.first > 0 && "epoch" in record;
    must(
      record.epoch === (isNew && index === frame.index ? frame.epoch : undefined),
      "record_epoch",
    );
    if (record.event === "lead") {
      const { term, node } = frame;
      must(
        integer(record.term) === term && (term > this.lead.term || node > this.lead.node),
        "record_term",
      );
      this.lead = { term, node };
    }
    if ("log_key" in record) {
      must(!this.key.text || this.unsupported || record.former === this.key.text, "key_former");
      this.key.text = record.log_key;
      this.key.hasChanged = record.k === "key";
      this.key.wasTrusted ||= this.trust.logs.some(({ text }) =>
        [record.former, record.log_key].includes(text),
      );
    }
    if (record.k === "seal") this.checkSeal(frame, record);
    if (record.k === "prune") this.pruned = Math.max(this.pruned, record.before);
    if (record.k === "clock") this.clocks += 1;
    if (!this.unsupported) this.calls.add(record);
    return record.k === "key" && "signatures" in record ? record : undefined;
  }

  /** @type {(record: Fields) => Promise<void>} */
  async checkKeyChange({ epoch, former, log_key, signatures }) {
    const change = await readKeyChange(former.split("+")[0], signatures, 0);
    must(change && change.epoch === epoch, "key_change");
    must(change.former.text === former && change.next.text === log_key, "key_change");
  }

  /** @type {(frame: Frame, seal: Fields) => void} */
  checkSeal(frame, seal) {
    const { origin, sealed, tree } = this;
    must(frame.records.length === 1, "seal_alone");
    const said = [seal.chain, seal.index, seal.frame, seal.term, seal.log_index, seal.config_epoch];
    const is = [
      hex(frame.chain),
      frame.index,
      frame.number,
      frame.term,
      frame.logIndex,
      frame.epoch,
    ];
    must(said.join() === is.join(), "seal_header");
    must(
      sealed.hash ? seal.previous === sealed.hash : this.first > 0 || !("previous" in seal),
      "seal_previous",
    );
    sealed.size = tree.size;
    const body = `${origin}\n${tree.size}\n${tree.root()}\n`;
    sealed.hash = origin && this.hasTree ? hex(sha256(utf8(body))) : "";
  }

  /** @type {(stop: Stop) => Stop} */
  placed(stop) {
    Object.assign(stop.finding, this.place, { file: stop.finding.file ?? this.place.file });
    // In a pruned log only the first frame that is read tells its number.
    if (this.first > 0 && !this.place.frame) stop.finding.frame = undefined;
    return stop;
  }
}
