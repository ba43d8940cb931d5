/* The files of the admin page. They lie beside this file in page/, where editors and browsers can read them. */
#include "cassets.h"

/* #embed is of C23; this compiler has it in every language. */
#pragma clang diagnostic ignored "-Wc23-extensions"

static const uint8_t index_html[] = {
#embed "page/index.html"
};
static const uint8_t app_js[] = {
#embed "page/app.js"
};
static const uint8_t lists_js[] = {
#embed "page/lists.js"
};
static const uint8_t health_js[] = {
#embed "page/health.js"
};
static const uint8_t tables_js[] = {
#embed "page/tables.js"
};
static const uint8_t client_js[] = {
#embed "page/client.js"
};
static const uint8_t views_js[] = {
#embed "page/views.js"
};
static const uint8_t dialog_js[] = {
#embed "page/dialog.js"
};
static const uint8_t endpoints_js[] = {
#embed "page/endpoints.js"
};
static const uint8_t people_js[] = {
#embed "page/people.js"
};
static const uint8_t events_js[] = {
#embed "page/events.js"
};
static const uint8_t start_js[] = {
#embed "page/start.js"
};
static const uint8_t rules_js[] = {
#embed "page/rules.js"
};
static const uint8_t devices_js[] = {
#embed "page/devices.js"
};
static const uint8_t visits_js[] = {
#embed "page/visits.js"
};
static const uint8_t style_css[] = {
#embed "page/style.css"
};
static const uint8_t icon_svg[] = {
#embed "page/icon.svg"
};

static const struct {
    const uint8_t *bytes;
    size_t length;
} files[CASSETS_COUNT] = {
    [CASSETS_INDEX_HTML] = {index_html, sizeof index_html},
    [CASSETS_APP_JS] = {app_js, sizeof app_js},
    [CASSETS_TABLES_JS] = {tables_js, sizeof tables_js},
    [CASSETS_LISTS_JS] = {lists_js, sizeof lists_js},
    [CASSETS_HEALTH_JS] = {health_js, sizeof health_js},
    [CASSETS_CLIENT_JS] = {client_js, sizeof client_js},
    [CASSETS_VIEWS_JS] = {views_js, sizeof views_js},
    [CASSETS_DIALOG_JS] = {dialog_js, sizeof dialog_js},
    [CASSETS_ENDPOINTS_JS] = {endpoints_js, sizeof endpoints_js},
    [CASSETS_PEOPLE_JS] = {people_js, sizeof people_js},
    [CASSETS_EVENTS_JS] = {events_js, sizeof events_js},
    [CASSETS_START_JS] = {start_js, sizeof start_js},
    [CASSETS_RULES_JS] = {rules_js, sizeof rules_js},
    [CASSETS_DEVICES_JS] = {devices_js, sizeof devices_js},
    [CASSETS_VISITS_JS] = {visits_js, sizeof visits_js},
    [CASSETS_STYLE_CSS] = {style_css, sizeof style_css},
    [CASSETS_ICON_SVG] = {icon_svg, sizeof icon_svg},
};

size_t cassets_length(int file)
{
    return file >= 0 && file < CASSETS_COUNT ? files[file].length : 0;
}

uint8_t cassets_byte(int file, size_t place)
{
    return place < cassets_length(file) ? files[file].bytes[place] : 0;
}
