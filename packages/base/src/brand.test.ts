/** Tests `instanceof` across copies of a class. */
import { expect, test } from 'vitest';
import { brand } from './brand.ts';

function loadClasses() {
  class Parent extends Error {}
  class Branded extends Parent {}
  class Plain extends Parent {}
  brand(Parent, 'test.Parent');
  brand(Branded, 'test.Branded');
  return { Parent, Branded, Plain };
}

test('accepts the instances of another copy, and keeps subclasses exact', () => {
  const [own, other] = [loadClasses(), loadClasses()];
  const classesOf = (value: unknown): string[] =>
    Object.values(own).flatMap((each) => (value instanceof each ? [each.name] : []));
  const values = [own, other].flatMap((copy) => Object.values(copy).map((Class) => new Class()));
  expect(values.map(classesOf)).toEqual([
    ['Parent'],
    ['Parent', 'Branded'],
    ['Parent', 'Plain'],
    ['Parent'],
    ['Parent', 'Branded'],
    ['Parent'],
  ]);
  expect([undefined, null, 'text', {}, new Error(), own.Parent.prototype].flatMap(classesOf)).toEqual([]);
});
