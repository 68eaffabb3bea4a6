"""The heat map, after loads in which one user has 1,000 times the writes of each other user."""

import re

import pytest
from harness.data import BIG
from harness.rest import wait_for
from playwright.sync_api import expect
from scenario import (
    HOT,
    HOT_DROPPED,
    HOT_MARKUP,
    MARKUP,
    Dialog,
    button,
    expect_text_only,
    link,
)

# For each row of the canvas, the sum of the colour channels of its brightest pixel.
BRIGHTNESS = """(canvas) => Array.from({ length: canvas.height }, (_, y) => {
  const { data } = canvas.getContext("2d").getImageData(0, y, canvas.width, 1);
  return Math.max(...Array.from({ length: canvas.width }, (_, x) => data[4 * x] + data[4 * x + 1] + data[4 * x + 2]));
})"""


def test_a_hot_user_is_bright_and_named(console):
    page = console.page
    console.open(f"heatmap?table={HOT}&window=15m")
    expect(console.card("Hottest keys").locator("tbody td").first).to_have_text(f"user_id={BIG}")
    expect(page.locator(".heat .hottest")).to_have_text(f"user_id={BIG}")
    canvas = page.locator(".heat canvas")
    rows = canvas.evaluate(BRIGHTNESS)
    brightest = rows.index(max(rows))
    assert len(rows) > 2 and all(row < 0.7 * max(rows) for y, row in enumerate(rows) if y != brightest), rows

    box = canvas.bounding_box()
    page.mouse.move(box["x"] + box["width"] / 2, box["y"] + box["height"] * (brightest + 0.5) / len(rows))
    expect(page.get_by_role("tooltip")).to_contain_text(f"Fromuser_id={BIG}")
    page.mouse.down()
    page.mouse.up()
    expect(page).to_have_url(re.compile(f"start={BIG | 1 << 63:x}"))
    link(page, "Show all keys").click()
    expect(page).not_to_have_url(re.compile("start="))


@pytest.mark.long
def test_the_metric_selects_the_traffic(console):
    console.open(f"heatmap?table={HOT}&window=15m", ".heat canvas")
    console.page.get_by_label("Metric").select_option("written_bytes")
    expect(console.page.locator(".heat-scale")).to_contain_text("B/s")
    console.page.get_by_label("Metric").select_option("reads")
    expect(console.card("Traffic by key range")).to_contain_text("No traffic in this time")


@pytest.mark.long
def test_the_keyboard_inspects_cells_and_zooms_into_a_table(console):
    page = console.page
    console.open("heatmap?window=15m", ".heat canvas")
    page.get_by_role("application").press("ArrowDown")
    expect(page.get_by_role("tooltip")).to_contain_text("Traffic")
    page.keyboard.press("Enter")
    expect(page).to_have_url(re.compile("table="))


def test_a_tablet_is_split_at_its_hot_key(console, rest):
    console.open(f"heatmap?table={HOT}&window=15m")
    split = button(console.row("Hottest keys", f"user_id={BIG}"), "Split here")
    assert rest.ended(Dialog(split).confirm())["step"] == "done"
    wait_for("the split", lambda: [tablet["start_key"]["values"] for tablet in rest.tablets(HOT)[1:]] == [[BIG]])
    expect(split).to_be_disabled()
    expect(console.page.locator(".heat .hottest")).to_have_text(f"user_id={BIG}")


def test_markup_in_a_hot_key_stays_text(console):
    console.open(f"heatmap?table={HOT_MARKUP}&window=15m")
    expect_text_only(console, console.card("Hottest keys"))
    expect_text_only(console, console.page.locator(".heat .hottest"))
    dialog = Dialog(button(console.card("Hottest keys"), "Split here").first).element
    expect(dialog.get_by_label("Split key")).to_have_value(f'["{MARKUP}"]')
    expect(dialog.locator("img, b")).to_have_count(0)


@pytest.mark.long
def test_a_dropped_hot_table_leaves_the_map(console, rest):
    console.open("heatmap?window=15m")
    expect(console.row("Hottest keys", HOT_DROPPED).first).to_be_visible()
    rest.call("DELETE", f"/v1/tables/{HOT_DROPPED}")
    expect(console.row("Hottest keys", HOT_DROPPED)).to_have_count(0)
    console.open("heatmap?window=15m", ".heat canvas")
    expect(console.row("Hottest keys", HOT).first).to_be_visible()
    expect(console.page.locator(".heat")).not_to_contain_text(HOT_DROPPED)

    console.tolerate(404, HOT_DROPPED)
    console.open(f"heatmap?table={HOT_DROPPED}")
    expect(console.card("Traffic by key range").get_by_role("alert")).to_contain_text(HOT_DROPPED)
