/* Applies the style sheet of a page that is loaded on demand. The content security policy forbids
 * <style> elements, but allows constructed style sheets. */
export function addStyles(text: string): void {
  const sheet = new CSSStyleSheet();
  sheet.replaceSync(text);
  document.adoptedStyleSheets = [...document.adoptedStyleSheets, sheet];
}
