openapi: 3.1.0
info:
  title: tapmesh shop API
  version: "1"
  license: {name: Apache 2.0, identifier: Apache-2.0}
  description: |
    An online shop reserves products from a bar's stock. docs/administration/shop-api.md explains the set-up.

    Requests are idempotent, and each response is sent after the commit. Retry after a timeout or a closed connection,
    as during a failover. Later versions may add properties to responses.

    A path that is not listed, or has an invalid id, gets 404, and another method gets 405. Both have an `Error` body.

servers:
  - url: http://127.0.0.1:{port}
    variables:
      port: {default: "7444", description: The settlement service's setting `shop`.}

security:
  - token: []

paths:
  /v1/orders/{order}:
    parameters:
      - name: order
        in: path
        required: true
        description: The shop chooses the id. Use one id and request per product.
        schema: {$ref: "#/components/schemas/OrderId"}
    put:
      operationId: reserveOrder
      summary: Reserve stock, if the bar has enough
      requestBody:
        required: true
        content:
          application/json:
            schema: {$ref: "#/components/schemas/OrderRequest"}
      responses:
        "200":
          description: The stock is reserved.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Reserved"}
        "400":
          description: |
            The request is invalid, the product is unknown or was never delivered to that bar, or the service has reached
            its limit of orders. The id stays free.
          content: &error
            application/json:
              schema: {$ref: "#/components/schemas/Error"}
        "401": {$ref: "#/components/responses/Unauthorised"}
        "404": {$ref: "#/components/responses/InvalidId"}
        "409":
          description: The stock is insufficient. The refusal is final, so retry under a new id.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Refused"}
        "410":
          description: The order was cancelled, perhaps before this request arrived.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/AlreadyCancelled"}
        "413":
          description: The body exceeds 4096 bytes.
          content: *error
        "422":
          description: The id belongs to a different order.
          content: *error
        "503": {$ref: "#/components/responses/Overloaded"}
    delete:
      operationId: cancelOrder
      summary: Cancel an order, and return its stock
      description: Cancellation is final. An unknown id is cancelled too, so that a delayed request cannot reserve it.
      responses:
        "200":
          description: The order is cancelled.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Cancelled"}
        "401": {$ref: "#/components/responses/Unauthorised"}
        "404": {$ref: "#/components/responses/InvalidId"}
        "503": {$ref: "#/components/responses/Overloaded"}
        default:
          description: Another error, such as 400 for an unknown id once the service has reached its limit of orders.
          content: *error

components:
  securitySchemes:
    token: {type: http, scheme: bearer, description: A line of the file `shop-secret` in the service's directory.}

  responses:
    Unauthorised:
      description: The token is missing or wrong.
      headers:
        WWW-Authenticate: {required: true, schema: {type: string, const: Bearer}}
      content: *error
    InvalidId:
      description: The id is invalid.
      content: *error
    Overloaded:
      description: More than 1,024 requests are in progress. This one was not processed, so send it again.
      headers:
        Retry-After: {required: true, schema: {type: integer}}
      content: *error

  schemas:
    OrderId: {type: string, pattern: "^[A-Za-z0-9._~-]{1,64}$"}
    OrderRequest:
      type: object
      required: [bar, product, number]
      additionalProperties: false
      properties:
        bar: &bar {type: string, description: The bar's name.}
        product: &product {type: string, description: The name in the price list.}
        number: &number {type: integer, minimum: 1, maximum: 1000000, description: The quantity.}
    Reserved:
      type: object
      required: [order, taken, bar, product, number, left]
      properties:
        bar: *bar
        product: *product
        number: *number
        order: {$ref: "#/components/schemas/OrderId"}
        taken: {type: boolean, const: true}
        left: {type: integer, description: The stock after this order.}
    Cancelled:
      type: object
      required: [order, taken]
      properties:
        order: {$ref: "#/components/schemas/OrderId"}
        taken: {type: boolean, const: false}
    Error:
      type: object
      required: [error]
      properties:
        error: &message {type: string, description: A message for people. Its wording may change.}
    Refused:
      type: object
      required: [order, taken, bar, product, number, left, error]
      properties:
        order: {$ref: "#/components/schemas/OrderId"}
        taken: {type: boolean, const: false}
        bar: *bar
        product: *product
        number: *number
        error: *message
        left: {type: integer, description: The stock that was available.}
    AlreadyCancelled:
      type: object
      required: [order, taken, error]
      properties:
        order: {$ref: "#/components/schemas/OrderId"}
        taken: {type: boolean, const: false}
        error: *message
