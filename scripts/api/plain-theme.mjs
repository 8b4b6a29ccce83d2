/**
 * A compact TypeDoc theme for the API reference. A method's signature already shows all types, so
 * they are not repeated below it.
 */
import { Converter, ReflectionKind } from 'typedoc';
import { MarkdownPageEvent, MarkdownTheme, MarkdownThemeContext } from 'typedoc-plugin-markdown';

const nothing = () => '';

class PlainContext extends MarkdownThemeContext {
  partials = {
    ...this.partials,
    signatureReturns: nothing,
    inheritance: nothing,
    hierarchy: nothing,
    accessor: ({ getSignature }, options) =>
      [
        this.partials.signatureTitle(getSignature, { accessor: 'get' }),
        this.partials.comment(getSignature.comment, options),
      ].join('\n\n'),
  };
}

class PlainTheme extends MarkdownTheme {
  getRenderContext(page) {
    return new PlainContext(this, page, this.application.options);
  }
}

export function load({ converter, renderer }) {
  renderer.defineTheme('plain', PlainTheme);
  // TypeDoc numbers the anchor of `QueueCounts` because of `Queue.counts`, although their headings differ.
  renderer.on(MarkdownPageEvent.END, (page) => {
    page.contents = page.contents.replace(/\[`(\w+)`\]\(#(\w+)-1\)/g, (link, name, anchor) => {
      const headings = page.contents.match(new RegExp(`^#+ ${anchor}(?!\\w)`, 'gim')) ?? [];
      return headings.length === 1 ? `[\`${name}\`](#${anchor})` : link;
    });
  });
  converter.on(Converter.EVENT_RESOLVE_BEGIN, ({ project }) => {
    // Remove each message's codec type, which has the same name as the message but is not exported.
    for (const alias of project.getReflectionsByKind(ReflectionKind.TypeAlias)) {
      if (alias.type?.name === 'Codec') project.removeReflection(alias);
    }
    // `...extra: never[]` only lets a function detect surplus arguments.
    for (const parameter of project.getReflectionsByKind(ReflectionKind.Parameter)) {
      if (parameter.type?.toString() === 'never[]') project.removeReflection(parameter);
    }
  });
}
