# An inventory only lists instances. `infrakit describe inventory/NAME` shows them.
properties:
  # Each key names a category.
  machines:
    - Plugin: simulator/compute # change this to your group's Instance.Plugin
      Select: {infrakit.group: "NAME"} # only instances with these tags
