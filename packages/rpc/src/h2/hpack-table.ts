/**
 * The HPACK dynamic table (RFC 7541, 2.3.2 and 4): a ring buffer bounded by the total size of its
 * fields. Adding a field larger than the table empties it.
 */
import { fieldOverheadBytes, type HeaderField } from './header-field.ts';

export class DynamicTable {
  /** Maximum total size of the entries. */
  sizeBytesMax: number;
  sizeBytes = 0;
  /** Number of entries. */
  count = 0;
  /** Incremented whenever an index may refer to a different field. */
  version = 0;
  private ring: (HeaderField | undefined)[];
  /**
   * Position of the newest entry. Older entries follow, modulo the ring length, which is a power of
   * two.
   */
  private newest = 0;

  constructor(sizeBytesMax: number) {
    this.sizeBytesMax = sizeBytesMax;
    this.ring = new Array<HeaderField | undefined>(64).fill(undefined);
  }

  /** Returns an entry by age, where 0 is the newest, or undefined if it is out of range. */
  get(age: number): HeaderField | undefined {
    return age < this.count ? this.ring[(this.newest + age) & (this.ring.length - 1)] : undefined;
  }

  /** Evicts entries as needed, then adds `field` if it fits. */
  add(field: HeaderField): void {
    this.version++;
    this.evictTo(this.sizeBytesMax - field.sizeBytes);
    if (field.sizeBytes > this.sizeBytesMax) return;
    if (this.count === this.ring.length) this.grow();
    this.newest = (this.newest - 1) & (this.ring.length - 1);
    this.ring[this.newest] = field;
    this.count++;
    this.sizeBytes += field.sizeBytes;
  }

  /** Changes the maximum size and evicts entries that no longer fit. */
  resize(sizeBytesMax: number): void {
    this.version++;
    this.sizeBytesMax = sizeBytesMax;
    this.evictTo(sizeBytesMax);
  }

  private evictTo(sizeBytes: number): void {
    while (this.count > 0 && this.sizeBytes > sizeBytes) {
      this.count--;
      const at = (this.newest + this.count) & (this.ring.length - 1);
      this.sizeBytes -= this.ring[at]!.sizeBytes;
      this.ring[at] = undefined;
    }
  }

  /**
   * Doubles the ring. Each entry takes at least {@link fieldOverheadBytes}, which bounds its
   * length.
   */
  private grow(): void {
    const capacity = Math.min(
      this.ring.length * 2,
      2 ** Math.ceil(Math.log2(this.sizeBytesMax / fieldOverheadBytes + 1)),
    );
    const ring = new Array<HeaderField | undefined>(capacity).fill(undefined);
    for (let age = 0; age < this.count; age++) ring[age] = this.get(age);
    this.ring = ring;
    this.newest = 0;
  }
}
