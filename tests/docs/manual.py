"""Builds the manual with mdBook and checks the links of the result. Started by `build`.

The site keeps the layout of the repository, so the same relative links work on a forge and in the
site. docs/README.md is the table of contents of both.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

CONTENTS = Path("docs/README.md")
LINK = re.compile(r"\]\(([^)#:\s]+)[)#]")
ENTRY = re.compile(r"- \[(.+)\]\((.+)\)")


def resolve(page: Path, link: str) -> Path:
    return Path(os.path.normpath(page.parent / link))


def read_contents() -> tuple[str, list[Path]]:
    """Returns mdBook's SUMMARY.md, and the pages that it lists."""
    pages = [Path("README.md"), CONTENTS]
    lines = ["# Summary", "[Introduction](README.md)", f"[Contents]({CONTENTS})"]
    for line in CONTENTS.read_text().splitlines():
        if line.startswith("## "):
            lines.append(f"\n{line[1:]}\n")
        elif entry := ENTRY.fullmatch(line):
            pages.append(resolve(CONTENTS, entry[2]))
            lines.append(f"- [{entry[1]}]({pages[-1]})")
    return "\n".join(lines) + "\n", pages


def stage(pages: list[Path], source: Path) -> None:
    """Copies the pages, and the images and other files that they link to."""
    linked = {resolve(page, link) for page in pages for link in LINK.findall(page.read_text())}
    for path in {*pages, *(path for path in linked if path.is_file() and path.suffix != ".md")}:
        (source / path).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(path, source / path)


class Page(HTMLParser):
    """The anchors and links of one page of the site."""

    def __init__(self, path: Path) -> None:
        super().__init__()
        self.anchors: set[str] = set()
        self.links: list[str] = []
        self.feed(path.read_text())

    def handle_starttag(self, _tag: str, attrs: list[tuple[str, str | None]]) -> None:
        for name, value in attrs:
            if value and name == "id":
                self.anchors.add(value)
            elif value and name in ("href", "src"):
                self.links.append(value)


def broken_links(site: Path) -> list[str]:
    # 404.html has a <base> element, and no link of ours.
    pages = {path: Page(path) for path in site.rglob("*.html") if path.name != "404.html"}
    problems = []
    for path, page in sorted(pages.items()):
        for link in page.links:
            url = urlsplit(link)
            if url.scheme:
                continue
            target = resolve(path, unquote(url.path)) if url.path else path
            anchors = pages[target].anchors if target in pages else set()
            if not target.is_file():
                problems.append(f"{path.relative_to(site)}: `{link}` is not a file of the site")
            elif url.fragment and unquote(url.fragment) not in anchors:
                problems.append(f"{path.relative_to(site)}: `{link}` names no heading")
    return problems


def main(site: Path) -> int:
    summary, pages = read_contents()
    problems = [f"{CONTENTS} lists {page}, which does not exist" for page in pages if not page.is_file()]
    problems += [f"{CONTENTS} does not list {page}" for page in Path("docs").rglob("*.md") if page not in pages]
    if not problems:
        with tempfile.TemporaryDirectory() as work:
            stage(pages, Path(work, "src"))
            Path(work, "src/SUMMARY.md").write_text(summary)
            shutil.copy("docs/book.toml", work)
            command = ["mdbook", "build", work, "--dest-dir", str(site)]
            built = subprocess.run(command, capture_output=True, text=True, check=False)
        # A warning usually means that a `<placeholder>` was taken for HTML and is now invisible.
        problems = [line for line in built.stderr.splitlines() if built.returncode or " WARN " in line]
        problems += broken_links(site)
    for problem in problems:
        print(f"error: {problem}", file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1])))
