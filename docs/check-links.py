"""Checks the local links and anchors of all HTML pages in a directory."""

import sys
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit


class Page(HTMLParser):
    def __init__(self, path):
        super().__init__()
        self.anchors, self.links = set(), []
        self.feed(path.read_text(encoding="utf-8"))

    def handle_starttag(self, tag, attributes):
        attributes = dict(attributes)
        self.anchors.add(attributes.get("id"))
        self.links += [
            attributes[name] for name in ("href", "src") if attributes.get(name)
        ]


# print.html repeats all other pages, and 404.html can be served at any path.
folder = Path(sys.argv[1]).resolve()
pages = {
    path: Page(path)
    for path in folder.rglob("*.html")
    if path.name not in ("print.html", "404.html")
}
broken = []
for path, page in pages.items():
    for link in page.links:
        url = urlsplit(link)
        if url.scheme or url.netloc:
            continue
        target = (path.parent / unquote(url.path)).resolve() if url.path else path
        # In the playground, a fragment names a lesson. The tests of the lessons check those links.
        anchor = "" if target.parent.name == "playground" else unquote(url.fragment)
        if not target.is_file() or (
            anchor and target in pages and anchor not in pages[target].anchors
        ):
            broken.append(f"{path.relative_to(folder)}: {link}")
print("\n".join(broken) or f"all links in {len(pages)} pages are valid")
sys.exit(bool(broken))
