// xterm.js styles itself with <style> elements and style attributes, which the Content Security Policy forbids.
// Importing this module makes `document.createElement` return elements that apply the same rules through the CSS
// object model, which the policy allows. The option `documentOverride` is not enough: parts of xterm.js ignore it.

const create = (tag: string) => document.createElementNS("http://www.w3.org/1999/xhtml", tag.toLowerCase());

function styleSheetElement(): HTMLElement {
  const sheet = new CSSStyleSheet();
  document.adoptedStyleSheets = [...document.adoptedStyleSheets, sheet];
  const element = create("template");
  element.remove = () => {
    document.adoptedStyleSheets = document.adoptedStyleSheets.filter((other) => other !== sheet);
  };
  return Object.defineProperty(element, "textContent", { set: (rules: string) => sheet.replaceSync(rules) });
}

function setAttribute(this: HTMLElement, name: string, value: string) {
  if (name === "style") this.style.cssText = value;
  else Element.prototype.setAttribute.call(this, name, value);
}

function createElement(tag: string): HTMLElement {
  if (tag === "style") return styleSheetElement();
  return tag === "span" ? Object.assign(create(tag), { setAttribute }) : create(tag);
}

Object.assign(document, { createElement });

export {};
