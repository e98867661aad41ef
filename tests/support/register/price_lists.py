"""Sample price lists of any length."""

from typing import Final

from mesh.payments.entries.catalogue import Product

CUP: Final = 900
"""The product number of the deposit cup."""
_MENU: Final = {
    "Beer": "Beer 0.4 550|Radler 0.4 550|Wheat beer 0.5 600|No alcohol 0.4 500|Dark beer 0.5 600|Pale ale 0.33 650|"
    "Cider 0.33 600|Beer 1.0 1150|Cola beer 0.4 550|Wheat no alcohol 0.5 600|Bottle to go 0.5 500|Tray of 8 4400",
    "Wine": "White spritzer 0.4 650|Red spritzer 0.4 650|White wine 0.2 600|Red wine 0.2 600|Rosé 0.2 600|"
    "Sparkling wine 0.1 550|Orange spritz 0.4 850|Elder spritz 0.4 850|Berry spritz 0.4 850|Mulled wine 0.2 450|"
    "Bottle white 0.75 2200|Bottle rosé 0.75 2200",
    "Mixed": "Gin & tonic 0.3 900|Moscow mule 0.3 950|Vodka mate 0.5 900|Rum & cola 0.3 900|Whisky sour 0.2 950|"
    "Cuba libre 0.3 900|Herb liqueur 350|Vodka shot 350|Tequila shot 350|Espresso martini 0.2 950|"
    "Virgin mule 0.3 650|Pitcher 1.5 3600",
    "Soft": "Water 0.5 300|Cola 0.4 450|Mate 0.5 450|Apple spritzer 0.4 400|Lemonade 0.4 450|Orange juice 0.3 400|"
    "Iced tea 0.4 450|Ginger ale 0.3 400|Tonic 0.3 400|Coffee 300|Tea 250|Espresso 250",
    "Food": "Fries 450|Veggie burger 900|Beef burger 950|Hot dog 500|Pretzel 300|Crisps 250|Pizza slice 550|"
    "Falafel wrap 850|Curry bowl 950|Waffle 450|Ice cream 350|Fruit cup 400",
}
_MORE: Final = ("Rum", "Gin", "Whisky", "Tequila", "Bottles", "Breakfast", "Merchandise", "Alkoholfreie Getränke")
_SORTS: Final = (
    "Old Harbour",
    "Seven Fields",
    "Gartenlaube Spezial",
    "Tante Erna",
    "North",
    "Red Barn Reserve 12 years",
)
OFTEN: Final = (1, 2, 3, 4, 13, 25, 27, 37, 38, 39, 49, 31)
PRICES: Final = """Product;Price;VAT;Deposit;Staff
Beer;6,50;20;Cup;3,25
Fries;4,35;10;;
Cup;2;;;
"""


def products(count: int) -> tuple[Product, ...]:
    """Return `count` products and the deposit cup. Lists of fewer than twelve use the best sellers."""
    found = []
    for kind, text in _MENU.items():
        for line in text.split("|"):
            name, _, price = line.rpartition(" ")
            deposit = CUP if kind != "Food" and "ottle" not in name else 0
            found.append(Product(len(found) + 1, name, kind, int(price), 2000, 700, deposit, int(price) // 2))
    while len(found) < count:
        number = len(found) - 60
        kind, sort = _MORE[number // 30 % len(_MORE)], _SORTS[number % len(_SORTS)]
        found.append(Product(len(found) + 1, f"{sort} {number + 1}", kind, 300 + 50 * (number % 17), 2000))
    if count < len(OFTEN):
        found = [found[number - 1] for number in OFTEN]
    return (*found[:count], Product(CUP, "Cup", "", 200, 0))
